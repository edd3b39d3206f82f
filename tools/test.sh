#!/bin/sh
# Runs one tier of the tests for `make test` or `make test-full`; see tests/tiers.py.
#
#   tools/test.sh test|test-full [ARGUMENTS OF PYTEST]
cd "$(dirname "$0")/.." || exit

tier=${1:?name a tier: test or test-full}
shift
arguments=$#
no_tests=5 # pytest's exit status if it selected nothing
verdict=$no_tests

pytest() { .venv/bin/pytest -q -rfEs --tier "$tier" --require-installed --few-examples "$@"; }

# run NAME ARGUMENTS... A run of the whole tier saves its costs under NAME, for `make record-costs`.
# Failed tests run once more, which tells a race from a plain bug. That never changes the verdict.
run() {
    costs=build/costs/$1.txt
    shift
    if [ $arguments = 0 ]; then
        rm -f "$costs"
        pytest "$@" --save-costs="$costs"
    else
        pytest "$@"
    fi
    status=$?
    case $status in
        0) [ $verdict != $no_tests ] || verdict=0 ;;
        1) verdict=1; pytest "$@" -n 0 --lf --lfnf=none --alone ;;
        "$no_tests") ;;
        *) exit $status ;;
    esac
}

parallel="--costs 10 --dist loadfile --no-loadscope-reorder --longest-first"
# shellcheck disable=SC2086 # a list of words
if [ "$tier" = test ]; then
    run test $parallel -n "$(nproc)" --left-out "$@"
else
    # Tests of real clouds spend much of their time waiting.
    run test-full $parallel -n $(($(nproc) + 2)) -m "not timing" "$@"
    run timing -m timing -o testpaths="$(grep -rl --include='test_*.py' mark.timing tests)" "$@"
    echo "Left out: the tests that \`make test\` and \`make test-long\` run."
fi
[ $verdict != 1 ] || echo "$tier: FAILED; see the failures above" >&2
exit $verdict
