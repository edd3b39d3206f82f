#!/bin/sh
# Runs all tests but the long ones, on every core; `make test` calls it. Arguments go to pytest.
cd "$(dirname "$0")/.." || exit

workers=$(($(nproc) + 2)) # tests of real clouds spend much of their time waiting
.venv/bin/pytest -q -m "not long" --require-installed --few-examples --costs 20 \
    -n $workers --dist loadfile --no-loadscope-reorder --longest-first "$@"
status=$?
if [ $status = 1 ]; then # tests failed; any other status means that not all of them ran
    echo "once more, alone: what failed beside others"
    .venv/bin/pytest -q --lf --lfnf=none --alone -m "not long" --require-installed --few-examples "$@"
    status=$?
fi
exit $status
