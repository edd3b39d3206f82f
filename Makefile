# Two commands do everything on a fresh machine: `make up` and `make test`. Both may be repeated.
#
#   make up ARGS="--devices 3 --replicas 3"    flags of `atoll up`
#   make up SUDO=                              never use sudo: all services, but no networks or servers
#   make install PYTHON=/opt/python3.13        a Python of your choice
#   make check ARGS=compute                    the quick tests of a package
#   make test-long JOBS=2                      two files at once
#   make test-long COMMIT=HEAD                 start a new run instead of resuming one
#   make soak ARGS="--seed 2 --minutes 30"     another schedule and duration
#   make bench ARGS="--against 0.4.0"          the main rows beside a release
#   make test ARGS=tests/net                   only these tests of the tier (test-full too)
#   make test SANDBOX=COMMAND                  run the tests inside it, once all is installed (all tiers)

BUILD_INPUTS := pyproject.toml setup.py constraints.txt tools/install.sh tools/uv.sh \
                $(wildcard native/*.py native/src/*.h native/src/*/*.[ch])
COMPILED_INPUTS := tools/compile.py $(shell find atoll storage -name '*.py')
BIN := .venv/bin
QUIET_UNLESS_FAILED := >.venv/compile.log || { cat .venv/compile.log >&2; exit 1; }

# Some machines forbid it; a cloud's processes would then all compile the same sources at each start.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help setup up down status compile wheel image install check test run-test test-full run-test-full run-tests record-costs coverage test-long prepare-long soak lint docs site bench clean

help:
	@echo "make up       build what is missing, and start a cloud; without root or sudo, the store"
	@echo "make setup    only prepare this host for servers; see atoll setup"
	@echo "make down     stop it"
	@echo "make status   show its processes"
	@echo "make compile  have the data path as machine code, which needs less CPU time; takes minutes"
	@echo "make wheel    a wheel in dist/, with that machine code"
	@echo "make image    a container image of the store and its console, localhost/atoll"
	@echo "make check    lint, and the quick tests of changed packages; under 2 minutes"
	@echo "make test     lint, and the tests that need no root, server or guest; under 10 minutes"
	@echo "make test-full  the other tests, except the long ones; needs root, installs Debian packages"
	@echo "make run-test, make run-test-full  their tests alone, without lint and without compiling"
	@echo "make run-tests  both of these"
	@echo "make record-costs  write tests/costs.txt from the last run of these two"
	@echo "make coverage branch coverage of these two, in build/coverage"
	@echo "make test-long  clusters under faults, real guests, tempest and OpenTofu; takes hours, resumes"
	@echo "make prepare-long  build what these need; test-long does this in its frozen copy"
	@echo "make soak     five nodes with all features under faults, for an hour or more; needs root"
	@echo "make lint     run the checks alone"
	@echo "make docs     write the generated pages of docs/"
	@echo "make site     the manual as a site with search, in build/site"
	@echo "make bench    measure against references"
	@echo "make install  make the environment, .venv"
	@echo "make clean    remove what was built; data stays"

# For root, a first installation prepares the host meanwhile.
setup up: SETUP := --setup

setup: .venv/installed-run
	@$(BIN)/atoll setup --yes $(ARGS)

up: .venv/installed-run
	@tools/cloud.sh up --detach $(ARGS)

down: .venv/installed-run
	@tools/cloud.sh down $(ARGS)

status: .venv/installed-run
	@$(BIN)/atoll status $(ARGS)

compile: .venv/compiled

wheel: .venv/compiled
	rm -rf build/lib.*
	$(BIN)/uv build --quiet --wheel --no-build-isolation --python $(BIN)/python

image:
	@tools/image.sh $(ARGS)

install: .venv/installed-test

check: lint
	@$(BIN)/python tools/check.py $(ARGS)

test: .venv/installed-test
	@$(MAKE) --no-print-directory --jobs=2 lint run-test

run-test: .venv-clients/aws/pins.txt
	$(SANDBOX) tools/test.sh test $(ARGS)

# The tests do not wait for the compiler here; those that start a cloud do (tests/schedule.py).
test-full: .venv/installed-test
	@$(if $(ARGS),true,false) || [ "$$(id -u)" = 0 ] || { echo "make test-full needs root" >&2; exit 2; }
	@[ "$$(id -u)" != 0 ] || tools/programs.sh tcc
	@$(MAKE) --no-print-directory --jobs=2 .venv/compiled-for-tests run-test-full

run-test-full: .venv-clients/installed build/tiny.qcow2
	$(SANDBOX) tools/test.sh test-full $(ARGS)

# ARGS may select tests of only one tier; pytest's status for the other is then 5.
run-tests: .venv-clients/installed build/tiny.qcow2
	$(SANDBOX) tools/test.sh test $(ARGS); first=$$?; \
	$(SANDBOX) tools/test.sh test-full $(ARGS); \
	case "$$first $$?" in "0 0" | "0 5" | "5 0") ;; *) exit 1 ;; esac

record-costs: .venv/installed-test
	@$(BIN)/python -m tests.cost_record

coverage: .venv-clients/installed build/tiny.qcow2
	$(SANDBOX) tools/coverage.sh $(ARGS)

test-long: .venv/installed-run
	@$(BIN)/python -m tools.long $(ARGS)

prepare-long: .venv/compiled .venv-clients/installed build/tiny.qcow2

soak: .venv/compiled .venv-clients/installed build/tiny.qcow2
	@tools/long/released.sh
	@tools/long/soak.sh
	$(BIN)/python -m tests.soak $(ARGS)

lint: .venv/installed-check
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy

docs: .venv/installed-test .venv-clients/installed
	$(BIN)/python -m atoll.cli_reference > docs/reference/cli.md
	$(BIN)/python -m atoll.config > docs/reference/config.md
	$(BIN)/python -m atoll.metrics > docs/reference/metrics.md
	$(BIN)/python -m atoll.web docs/reference/api
	$(BIN)/python -m storage.volume.remote.openapi > docs/reference/volume-api.json
	$(BIN)/python -m orchestration.resources.manual > docs/reference/resource-types.md
	$(BIN)/python -m tools.feature_table
	@tools/long/soak.sh
	$(BIN)/python -m benchmarks.page
	$(BIN)/python -m tests.clients.client_table
	$(BIN)/python -m tests.dashboard.pictures docs/pictures

site: .venv/installed-check
	rm -rf build/site
	@tools/site.sh

# A comparison with a release compiles nothing by itself: two builds would take twenty minutes.
BENCH_INPUTS := .venv/compiled .venv-clients/installed build/tiny.qcow2
bench: .venv/installed-test $(if $(findstring --against,$(ARGS)),,$(BENCH_INPUTS))
	@tools/programs.sh wrk fio rsync qemu-nbd=qemu-utils nbdfuse=libnbd-bin
	@$(if $(findstring --page,$(ARGS)),tools/long/ceph.sh)
	@tools/long/soak.sh
	$(BIN)/python -m benchmarks $(ARGS)

clean:
	rm -rf .venv .venv-clients build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
	rm -f native/_kernels.c atoll/compiled.stamp
	find atoll native storage -name '*.so' -delete
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# One stamp for each kind of installation; see tools/install.sh.
.venv/installed-run .venv/installed-check .venv/installed-test: .venv/installed-%: $(BUILD_INPUTS)
	@PYTHON="$(PYTHON)" tools/install.sh $* $(SETUP)

# The one client of `make test`.
.venv-clients/aws/pins.txt: tools/clients/aws.txt | .venv/installed-test
	@tools/clients.sh aws

# The servers and clients of the other tiers.
.venv-clients/installed: .venv/installed-test tools/clients.sh $(wildcard tools/clients/*.txt)
	@tools/clients.sh

# QEMU, and the small image that a new cloud offers.
build/tiny.qcow2: $(shell find compute/tiny -type f) | .venv-clients/installed
	@$(BIN)/atoll setup --yes --no-user

# The data path as machine code; interpreted it does the same, more slowly.
.venv/compiled: .venv/installed-run $(COMPILED_INPUTS)
	@echo "compile: the data path (takes some minutes)" >&2
	@flock .venv/compile.lock $(BIN)/python tools/compile.py $(QUIET_UNLESS_FAILED)
	@touch $@

# The same C code without optimization, unless an optimized build is current.
.venv/compiled-for-tests: .venv/installed-run $(COMPILED_INPUTS)
	@echo "compile: the data path, unoptimized" >&2
	@flock .venv/compile.lock $(BIN)/python tools/compile.py --unoptimized $(QUIET_UNLESS_FAILED)
	@touch $@
