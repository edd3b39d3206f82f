#!/bin/sh
# Runs one tier of the tests for `make test` or `make test-full`; see tests/tiers.py.
#
#   tools/test.sh test|test-full [ARGUMENTS OF PYTEST]
cd "$(dirname "$0")/.." || exit

tier=${1:?name a tier: test or test-full}
shift

pytest() { .venv/bin/pytest -q -rfEs --tier "$tier" --require-installed --few-examples "$@"; }

options="--costs 10 --longest-first"
if [ "$tier" = test ]; then
    options="$options --left-out --workers $(nproc)"
else # tests of real clouds spend much of their time waiting
    options="$options --workers $(($(nproc) + 2))"
fi
if [ $# = 0 ]; then # a run of the whole tier saves its costs, for `make record-costs`
    rm -f "build/costs/$tier.txt"
    options="$options --save-costs=build/costs/$tier.txt"
fi

# shellcheck disable=SC2086 # a list of words
pytest $options "$@"
status=$?
if [ $status = 1 ]; then
    # This tells a race from a plain bug. It never changes the verdict.
    pytest "$@" --workers 0 --lf --lfnf=none --alone
    echo "$tier: FAILED; see the failures above" >&2
fi
[ "$tier" = test ] || echo "Left out: the tests that \`make test\` and \`make test-long\` run."
exit $status
