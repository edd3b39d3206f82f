#!/bin/sh
# Measures the branch coverage of both tiers, in all Python processes. Arguments go to pytest.
set -eu
cd "$(dirname "$0")/.."

# Outside the checkout and writable by all, because a cloud's processes drop their privileges.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
chmod 1777 "$scratch"
install -m 644 pyproject.toml "$scratch"
export ATOLL_SOURCE="$PWD" COVERAGE_FILE="$scratch/data"

status=0
for tier in test test-full; do
    # The option keeps these slow runs out of build/costs. Status 5 says that nothing was selected.
    COVERAGE_PROCESS_START="$scratch/pyproject.toml" tools/test.sh $tier --costs 0 "$@" ||
        [ $? = 5 ] || status=1
done
mkdir -p build/coverage
COVERAGE_FILE=build/coverage/data
.venv/bin/coverage combine --quiet "$scratch"
.venv/bin/coverage report
.venv/bin/coverage html --directory build/coverage
exit $status
