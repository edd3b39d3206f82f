#!/bin/sh
# The Containerfile's build step: compiles Atoll, and installs it in /opt/atoll.
set -eu
cd /source
export PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_CONSTRAINT=/source/constraints.txt
pip=/opt/pip/bin/pip python=/opt/atoll/bin/python

[ -n "${WHEEL-}" ] || $pip wheel --no-deps --wheel-dir /wheels .
python3 -m venv --without-pip /opt/atoll
$pip --python $python install --quiet --no-compile ${WHEEL:-/wheels/*.whl}

cd /opt/atoll/lib/python3*/site-packages
find . -type d \( -name tests -o -name _tests \) -prune -exec rm -r {} +
find . -name '*.pyi' -delete
find atoll native storage -name '*.so' -exec strip --strip-unneeded {} +
# A read-only root cannot cache bytecode, and image layers do not keep exact modification times.
$python -m compileall -q -j 0 --invalidation-mode unchecked-hash .
