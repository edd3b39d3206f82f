#!/bin/sh
# The Containerfile's build step: compiles Atoll, and installs it in /opt/atoll.
set -eu
cd /source
export PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_CONSTRAINT=/source/constraints.txt
pip=/opt/pip/bin/pip python=/opt/atoll/bin/python

if [ -z "${WHEEL-}" ]; then
    if [ -z "${ATOLL_INTERPRETED-}" ]; then
        # mypyc needs the types of the libraries that the data path uses.
        $pip install --quiet setuptools cffi mypy types-cffi trio lmdb xxhash blake3
        /opt/pip/bin/python tools/compile.py
    fi
    $pip wheel --no-deps --wheel-dir /wheels .
fi
python3 -m venv --without-pip /opt/atoll
$pip --python $python install --quiet --no-compile ${WHEEL:-/wheels/*.whl}
# PostgreSQL, networks, servers and syntax highlighting are not part of the image.
$pip --python $python uninstall --quiet --yes psycopg psycopg-binary pyroute2 pycdlib pygments

cd /opt/atoll/lib/python3*/site-packages
find . -type d \( -name tests -o -name _tests -o -name f2py \) -prune -exec rm -r {} +
rm -r sqlalchemy/testing
find . \( -name '*.pyi' -o -name '*.pyx' -o -name '*.[ach]' -o -name '_simd.*.so' \) -delete
# strip can damage libraries whose paths were patched for a wheel, as NumPy's were.
find . -name '*.so' ! -path './numpy*' -exec strip --strip-unneeded {} +
