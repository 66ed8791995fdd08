# "make help-all" lists the targets. Most need only Go. image and compose also need Docker, and race needs a
# C compiler. CONTRIBUTING.md lists the programs that some tests use.
SHELL := /bin/bash
GOLANGCI_LINT := go run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GOVULNCHECK := go run golang.org/x/vuln/cmd/govulncheck@v1.10.0
ACTIONLINT := go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
BIN := bin/oncelog
DATA ?= data
# The environment of a shell often has a PORT of another program, so it does not count.
PORT = 8080
FUZZTIME ?= 30s
BENCH ?=
BENCHTIME ?= 1s
CASES ?= 1000
COUNT ?= 20
MINUTES ?= 5
KILLS ?= 30
PAUSES ?= 5
CUTS ?= 5
ROLLS ?= 5
PROFILE ?= default
REPORT ?= bin/failover

# The program needs no C, and so neither do its tests.
export CGO_ENABLED := 0

.DEFAULT_GOAL := help

# Nobody debugs the programs of "make cluster" and of the tests, and Go compiles faster without debug information.
# The variable GOFLAGS hides what "go env -w" has saved, so this asks Go for the user's flags.
QUICK_FLAGS := -gcflags=all=-dwarf=false $$(go env GOFLAGS)

# Tests check invariants, unlike benchmarks and releases. GOFLAGS passes the tag on to the programs that tests build.
# A flag -tags replaces the one in GOFLAGS, so it must repeat this tag.
INVARIANTS := oncelog_invariants
WITH_INVARIANTS := GOFLAGS="$(QUICK_FLAGS) -tags=$(INVARIANTS)"

# The linter vets the code. With the profile in cmd/oncelog, Go would compile every package again.
GO_TEST := $(WITH_INVARIANTS) go test -vet=off -pgo=off

# Without its symbols, the program is linked sooner.
GO_BUILD := GOFLAGS="$(QUICK_FLAGS)" go build -pgo=off -ldflags='-s -w'

# Builds the program once, for all packages that start it. Its new path keeps their results out of Go's cache.
WITH_PROGRAM = dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && export PROGRAM_UNDER_TEST="$$dir/oncelog" && \
	$(GO_BUILD) -tags $(INVARIANTS) -o "$$PROGRAM_UNDER_TEST" ./cmd/oncelog &&

# /dev/shm, if it has 4 GB free and allows executables; otherwise /tmp.
FAST_TMPDIR = $(or $(shell findmnt -nbo AVAIL,OPTIONS /dev/shm 2>/dev/null | tail -1 | \
	awk '$$1 > 4e9 && /rw/ && !/noexec/ {print "/dev/shm"}'),/tmp)

##@ Start here

.PHONY: cluster
cluster: build-quick ## three nodes on this machine, on PORT (8080) and the next two, with their data in DATA (data); it takes commands such as "kill leader"
	@exec $(BIN) cluster --typed --data-dir $(DATA) --config cluster/deploy/local.toml \
		--http-port $(PORT) --raft-port $$(($(PORT) - 1080)) --gossip-port $$(($(PORT) - 134))

.PHONY: demo
demo: build-quick ## a cluster under load, its leader killed after 5 s and brought back, and the verdict
	@exec $(BIN) demo

.PHONY: tour
tour: ## follow one event through three nodes, and see which code handles it
	@$(GO_TEST) ./cluster/clustertest -run Tour -v

# CPU time limits this target. Still, tests of nodes also wait, so more packages run at once than there are cores, the slowest first.
# Their syncs cost less in memory. "make race-all" and "make test-long" use the usual temporary directory.
.PHONY: test
test: export TMPDIR ?= $(FAST_TMPDIR)
test: export RAPID_CHECKS ?= $(if $(CI),100,10)
# Only long tests use the browser, whose library takes long to compile.
test: TESTED = $(filter-out %/browsertest,$(shell go list ./...))
test: ## the quick and the slow tests
	@echo "Building the tests. The first build takes a few minutes."
	@$(WITH_PROGRAM) $(GO_TEST) -p 4 -timeout 20m ./cluster/e2e/scenarios ./node ./cmd/oncelog/internal/acceptance ./raftfsm/store ./httpapi $(TESTED)

.PHONY: test-one
test-one: ## the tests of PKG that match ONLY, with the flags of "make test"; LONG=1 includes long tests
	$(if $(PKG),,$(error name a package, as in "make test-one PKG=./node/internal/ingest ONLY=Proposer"))
	@$(GO_TEST) -tags $(if $(LONG),long),$(INVARIANTS) -count=1 -v -run '$(value ONLY)' $(PKG)

.PHONY: bench
bench: build ## a whole cluster measured, about two minutes; BENCH="--rounds 5" and so on
	@exec $(BIN) bench $(BENCH)

COMMON_TARGETS := cluster demo tour test test-one bench help-all build test-short test-long race simulate lint

.PHONY: help help-all
help: ## list the common targets
	@awk -F ':.*## ' 'NF > 1 && index(" $(COMMON_TARGETS) ", " " $$1 " ") {printf "  %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

help-all: ## list all targets
	@awk -F ':.*## ' '/^##@ / {print gap substr($$0, 5) ":"; gap = "\n"} \
		/^[a-z0-9-]+:.*## / {printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# With the tests' flags, including their tag, Go compiles each package once for both.
.PHONY: build-quick
build-quick:
	@echo "Building $(BIN). The first build takes a few minutes."
	@$(GO_BUILD) -tags $(INVARIANTS) -o $(BIN) ./cmd/oncelog

##@ Build and package

.PHONY: build
build: ## build bin/oncelog for production, optimized and static: without cgo it needs less memory
	go build -trimpath -o $(BIN) ./cmd/oncelog

.PHONY: image
image: ## the container image oncelog, from scratch; another name with ONCELOG_IMAGE=
	@cluster/deploy/containers image

.PHONY: prepare-release
prepare-release: ## write VERSION into the changelog and all other files, and print the remaining steps
	@cluster/deploy/prepare-release "$$VERSION"

.PHONY: release
release: ## static programs, packages for Debian, Python and TypeScript, lists of modules and checksums in bin/release
	@cluster/deploy/release

.PHONY: deb
deb: ## only the Debian package and its program, for this machine's processor, in bin/release
	@LANGUAGES= TARGETS=linux/$$(go env GOARCH) cluster/deploy/release

.PHONY: compose
compose: build ## three nodes in containers, on ports 8080 to 8082, and a publisher that proves what they store
	@cluster/deploy/containers up

.PHONY: compose-down
compose-down: ## stop the containers; their data stays for the next "make compose"
	@cluster/deploy/containers compose down

##@ More tests

# Linking takes longer than the quick tests themselves, so this leaves out the program's packages, and those that
# exist to start nodes. The slowest packages come first.
.PHONY: test-short
test-short: export TMPDIR ?= $(FAST_TMPDIR)
test-short: ## the quick tests of the parts: those that start no nodes and compute little
	@$(GO_TEST) -short -p 4 ./httpapi/client ./raftfsm/store ./httpapi \
		$$(go list ./... | grep -Ev '/oncelog/(cluster|cmd|docs)(/|$$)|/node$$')

# The tag adds the long tests to the others, so -run names the tests of the files that need it.
# The tests that call testenv.Long come first. Like those of "make test", they sync a lot, so their files are in memory.
# As in "make test", the packages that wait the longest come first. The tests in ALONE depend on the speed of real nodes.
.PHONY: test-long
test-long: IGNORED = $(shell go list -f '{{range .IgnoredGoFiles}}{{$$.Dir}}/{{.}} {{end}}' ./...)
test-long: FILES = $(shell grep -l '^//go:build long' $(IGNORED))
test-long: NAMES = $(shell grep -ho '^func Test[[:alnum:]_]*' $(FILES) | cut -c6- | paste -sd'|' -)
test-long: MARKED = $(shell grep -rl --include='*_test.go' 'testenv.Long(t)' .)
test-long: MARKED_NAMES = $(shell grep -hB1 'testenv.Long(t)' $(MARKED) | grep -o '^func Test[[:alnum:]_]*' | cut -c6- | paste -sd'|' -)
test-long: ALONE = TestTheSessionOfTheReadme|TestSlowExplainsWhyTheLeaderStays
test-long: ## the long tests
	@$(WITH_PROGRAM) TMPDIR=$${TMPDIR:-$(FAST_TMPDIR)} $(GO_TEST) -tags long,$(INVARIANTS) -count=1 -p 3 -timeout 20m \
		-run '^($(MARKED_NAMES))$$' $(sort $(dir $(MARKED)))
	@$(WITH_PROGRAM) $(GO_TEST) -tags long,$(INVARIANTS) -count=1 -p 3 -parallel 4 -timeout 60m -run '^($(NAMES))$$' \
		-skip '^($(ALONE))$$' ./cluster/e2e/scenarios ./cluster/e2e/page ./cluster/e2e/interop/packages ./cmd/oncelog/internal/acceptance ./node \
		$(sort $(dir $(FILES)))
	@TMPDIR=$${TMPDIR:-$(FAST_TMPDIR)} $(GO_TEST) -tags long,$(INVARIANTS) -count=1 -p 1 -parallel 1 -run '^($(ALONE))$$' \
		$(sort $(dir $(shell grep -lE '^func ($(ALONE))\>' $(FILES))))
	@for language in python node; do cluster/e2e/interop/packages/find $$language >/dev/null || true; done

.PHONY: test-releases
test-releases: export ONCELOG_RELEASES = all
test-releases: test-long ## the long tests, including the ones that package this version

# Except in the simulation, the nodes of package cluster are separate programs, which the detector doesn't see.
IN_ONE_PROCESS = $(shell go list ./... | grep -v /cluster | sed 's|^github.com/oncelog/oncelog|.|') ./cluster/clustertest
# The acceptance tests mostly repeat the goroutines of package node.
CONCURRENT = $(filter-out %/acceptance/,$(sort $(dir $(shell \
	grep -lE '^[[:space:]]*go |errgroup|"sync|AfterFunc' $(addsuffix /*.go,$(IN_ONE_PROCESS))))))
# The detector needs cgo, with which Pebble would compile zstd from C, although the store never uses it.
RACE_TAGS = pebblegozstd
RACE = -race -overlay "$$(.ci/race-overlay)" -tags $(RACE_TAGS) ./node ./raftfsm/store ./cluster/e2e/nemesis $(CONCURRENT)
# By default, the detector maps new shadow memory for each large allocation, which doubles the page faults.
RACE_OPTIONS = suppressions=$(CURDIR)/.ci/race-suppressions atexit_sleep_ms=0 clear_shadow_mmap_threshold=268435456

.PHONY: race race-long race-all
race race-long: export TMPDIR ?= $(FAST_TMPDIR)
# More random cases start the same goroutines again. In CI, "make test" tries them all.
race race-long: export RAPID_CHECKS ?= 10
race-long race-all: RACE_TAGS := long,$(RACE_TAGS)
race-all: RACE += $(IN_ONE_PROCESS)
race: ## the tests of the packages with goroutines or locks, with the race detector; it needs a C compiler
race-long: ## the same, including their long tests
race-all: ## the same for all tests that run in one process, including the acceptance tests
race race-long race-all:
	CGO_ENABLED=1 GORACE="$(RACE_OPTIONS)" $(GO_TEST) -count=1 -parallel 4 -timeout 40m $(RACE)

# Only compiles, so that "make race" can start sooner.
.PHONY: race-build
race-build:
	CGO_ENABLED=1 $(WITH_INVARIANTS) go list -pgo=off -test -deps -export $(RACE) >/dev/null

# An empty program shows whether this machine runs 32-bit code, before Go compiles the whole state machine.
.PHONY: test-32
test-32: ## the decoders of lengths where an int has 32 bits; on amd64
	@dir=$$(mktemp -d); trap 'rm -r $$dir' EXIT; echo 'package main; func main() {}' >$$dir/empty.go; \
	if [[ $$(GOARCH=386 go run $$dir/empty.go 2>&1) == *"exec format error"* ]]; then \
		echo "This machine can't run 32-bit programs, so the test is skipped."; \
	else \
		GOARCH=386 $(GO_TEST) -count=1 -run '^TestLengthsThatAreNegativeAsAnInt$$' ./raftfsm; \
	fi

.PHONY: model
model: ## the state machine against a model of it, CASES random logs (1000)
	$(GO_TEST) -run TestReplicasAgreeWithTheModelAndEachOther ./raftfsm -rapid.checks=$(CASES)

.PHONY: fixture
fixture: ## a data directory for the tests of later versions, with the next free number in FORMAT
	$(if $(FORMAT),,$(error name the next free number in node/testdata, as in "make fixture FORMAT=13"))
	ONCELOG_FIXTURE=format-$(FORMAT) $(GO_TEST) ./node -run '^TestWriteFixture$$' -count=1

# Runs the test $(1) of the package $(2) for the share $(3) of MINUTES.
SIMULATE = set -o pipefail; ONCELOG_SEED=$(SEED) ONCELOG_MINUTES=$$(LC_ALL=C awk 'BEGIN {print $(MINUTES) * $(3)}') \
	$(GO_TEST) -tags long,$(INVARIANTS) $(2) -run '^$(1)$$' -count=1 -v -timeout 0 | grep --line-buffered -Ev '^=== |--- PASS'

.PHONY: simulate simulate-bugs
simulate simulate-bugs: export TMPDIR ?= $(FAST_TMPDIR)
simulate: ## whole clusters with random faults on virtual time, on all cores for MINUTES (5); one seed again with SEED=301 MINUTES=0
	@[[ '$(MINUTES)' =~ ^[0-9]*\.?[0-9]+$$ ]] || { echo 'MINUTES=$(MINUTES): must be a number, such as 5 or 0.5' >&2; exit 2; }
	@$(call SIMULATE,TestSimulation,./cluster/e2e/nemesis,0.55)
	@$(call SIMULATE,TestScaling,./cluster/e2e/nemesis,0.25)
	@$(call SIMULATE,TestSimulatedDisks,./node,0.2)

simulate-bugs: ## plant one bug after another, and see how soon the simulations find it; some with ONLY=holds
	@ONCELOG_SEED=$(SEED) $(WITH_INVARIANTS) go run ./cluster/internal/planted '$(ONLY)'

.PHONY: chaos
chaos: ## the nemesis: faults by chance under load, MINUTES long (5), again with SEED=, some with ONLY=disk, next to the last release with MIXED=1
	ONCELOG_MIXED=$(MIXED) ONCELOG_SEED=$(SEED) ONCELOG_MINUTES=$(MINUTES) ONCELOG_ONLY='$(ONLY)' $(GO_TEST) -tags long,$(INVARIANTS) ./cluster/e2e/nemesis -run '^TestNemesis$$' -count=1 -v -timeout 0

.PHONY: faults
faults: ## the tests of nodes and their parts, COUNT times each (20); some with ONLY=Clock
	$(GO_TEST) -tags long,$(INVARIANTS) -count=$(COUNT) -timeout 0 -run '$(ONLY)' ./cluster ./cluster/e2e/scenarios ./cluster/e2e/nemesis ./cluster/internal/... ./gossip ./node/... ./raftfsm/...

MINIO ?= bin/minio
bin/minio:
	GOBIN=$(CURDIR)/bin go install github.com/minio/minio@v0.0.0-20260212201848-7aac2a2c5b7c

.PHONY: minio
minio: $(MINIO) ## the bucket's tests against a real MinIO on loopback, with the manual's permissions; it builds MinIO unless you set MINIO=path
	ONCELOG_MINIO=$(abspath $(MINIO)) $(GO_TEST) ./node/place/s3 -run MinIO -count=1 -v

.PHONY: minio-large
minio-large: $(MINIO) ## save and restore 5 GB in MinIO while requests fail, connections break and the bucket is down; on Linux
	ONCELOG_MINIO=$(abspath $(MINIO)) go test ./node/place/s3 -run '^$$' -bench LargeStore -benchtime 1x -v -timeout 0

.PHONY: autoscale
autoscale: ## three containers become nine and then three again under load, and all are replaced; it needs Docker
	ONCELOG_AUTOSCALE=1 $(GO_TEST) -tags long,$(INVARIANTS) ./cluster/deploy -run '^TestAutoscaledPods$$' -count=1 -v

.PHONY: saturate
saturate: ## no election in MINUTES (5) of more load than the machine can take, PROFILE (default)
	ONCELOG_SATURATED=$(MINUTES)m ONCELOG_RAFT_PROFILE=$(PROFILE) $(GO_TEST) -tags long,$(INVARIANTS) ./cluster/e2e/scenarios -run '^TestSaturatedNodesKeepTheirLeader$$' -count=1 -v -timeout 0

.PHONY: uploads
uploads: ## five HTTP clients post up to a million lines, directly and through nginx, HAProxy and Caddy
	ONCELOG_UPLOADS=all $(GO_TEST) -tags long,$(INVARIANTS) ./cluster/e2e/interop/packages -run '^TestOrdinaryClientsPostFiles$$' -count=1 -v -timeout 0

.PHONY: senders
senders: ## files and live streams of lines, directly and through the manual's proxies; RELEASE=0.14.0 tries the last release
	ONCELOG_SENDERS=$(or $(RELEASE),all) $(GO_TEST) -tags long,$(INVARIANTS) ./cluster/e2e/senders -run '^TestRealSendersGetWhatTheyNeed$$' -count=1 -v -timeout 0

# On a busy machine, Go 1.26 can report the end of FUZZTIME as a failure (https://go.dev/issue/75804).
# A test's own errors start with a file name, so only this false failure matches the whole line.
.PHONY: fuzz
fuzz: ## every fuzz target in turn, FUZZTIME each (30s)
	@set -eo pipefail; log=$$(mktemp); trap 'rm $$log' EXIT; \
	grep -roE --include='*_test.go' '^func Fuzz[[:alnum:]_]*' . | sort | while IFS=': ' read -r file _ target; do \
		echo "== $$(dirname $$file) $$target"; \
		$(GO_TEST) -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$(dirname $$file) </dev/null | tee $$log || \
			grep -qx '    context deadline exceeded' $$log; \
	done

##@ Check the code

.PHONY: lint
lint: ## the linter, at its pinned version
	$(GOLANGCI_LINT) run ./...

.PHONY: vulncheck
vulncheck: ## known vulnerabilities in the code that oncelog calls; it queries vuln.go.dev
	$(GOVULNCHECK) ./...

.PHONY: workflows-lint
workflows-lint: ## actionlint on the workflows in .github
	$(ACTIONLINT)

# DuckDB's tests need cgo, and so a C compiler for macOS.
.PHONY: other-systems
other-systems: ## go vet for macOS on all code and tests, and the Go client built for Windows
	@set -e; for file in $$(find . -name go.mod ! -path '*/duckdb/*'); do \
		(cd $$(dirname $$file) && GOOS=darwin GOARCH=arm64 go vet -tags long ./...); \
	done
	GOOS=windows go build . ./httpapi/client

.PHONY: packages-lint
packages-lint: ## flake8, mypy and tsc on the packages for Python and TypeScript
	cluster/e2e/interop/packages/lint

.PHONY: modules-check modules-build modules-test modules-lint
modules-check: modules-test modules-lint ## the tests and the linter of the modules that the product does not depend on
# Only DuckDB needs cgo. The linter itself is built without it, or Go would compile it a second time.
WITH_CGO = env CGO_ENABLED=$$([[ $$file = */duckdb/* ]] && echo 1 || echo 0)
modules-build: IN_EACH = $(WITH_CGO) $(WITH_INVARIANTS) go list -pgo=off -test -deps -export ./... >/dev/null
modules-test: IN_EACH = $(WITH_CGO) $(GO_TEST) -count=1 ./...
modules-lint: IN_EACH = go mod tidy -diff && $(subst go run,go run -exec "$(WITH_CGO)",$(GOLANGCI_LINT)) run ./...
modules-test: FIRST = $(WITH_PROGRAM)
modules-build modules-test modules-lint:
	@set -e; $(FIRST) for file in $$(find . -mindepth 2 -name go.mod); do \
		echo "== $$(dirname $$file)"; \
		(cd $$(dirname $$file) && $(IN_EACH)); \
	done

.PHONY: tidy
tidy: ## tidy go.mod and go.sum, and then those of the nested modules, which depend on them
	go mod tidy
	@set -e; for file in $$(find . -mindepth 2 -name go.mod); do go -C $$(dirname $$file) mod tidy; done

.PHONY: tidy-check
tidy-check: ## fail if go.mod or go.sum are not tidy
	go mod tidy -diff

##@ Measure

.PHONY: failover
failover: ## what a lost leader costs: KILLS (30), PAUSES (5), CUTS (5), ROLLS (5), PROFILE (default); tables, and JSON in REPORT (bin/failover)
	ONCELOG_KILLS=$(KILLS) ONCELOG_PAUSES=$(PAUSES) ONCELOG_CUTS=$(CUTS) ONCELOG_ROLLS=$(ROLLS) ONCELOG_RAFT_PROFILE=$(PROFILE) ONCELOG_REPORT=$(abspath $(REPORT)) \
		go test -tags long ./cluster/e2e/scenarios -run '^(TestLeaderKilledAgainAndAgain|TestLeaderPausedAgainAndAgain|TestLeaderCutOffAgainAndAgain|TestRollingRestart)$$' -parallel 1 -count=1 -v -timeout 0

.PHONY: bench-go
bench-go: ## the Go benchmarks outside of cluster/e2e/benchmarks, BENCHTIME each (1s)
	go test -run '^$$' -bench . -benchmem -benchtime $(BENCHTIME) ./...

.PHONY: large
large: ## fill one node with EVENTS (20 million), and compare it with a young log; KEEP=directory continues a log, RETAIN=2GB removes old events
	ONCELOG_EVENTS=$(EVENTS) ONCELOG_LARGE_DIR=$(abspath $(KEEP)) ONCELOG_RETAIN=$(RETAIN) \
		go test -tags long ./cluster/e2e/benchmarks -run '^$$' -bench '^BenchmarkLargeLog$$' -benchtime 1x -v -timeout 0

.PHONY: keys
keys: ## one node with KEYS (20 million) keys in a Docker container with 1 GiB, under load for LOAD (60) seconds; MIB=4 sets its key cache
	ONCELOG_KEYS=$(KEYS) ONCELOG_LOAD_SECONDS=$(LOAD) ONCELOG_KEYS_MIB=$(MIB) \
		go test -vet=off -tags long ./cluster/e2e/benchmarks -run '^$$' -bench '^BenchmarkManyKeys$$' -benchtime 1x -v -timeout 0

.PHONY: copy
copy: ## copy a store of MIB (1000) to a new node: with faults, next to the last release, and under load; some with ONLY=Faults
	ONCELOG_STORE_MIB=$(MIB) go test -tags long ./cluster/e2e/benchmarks -run '^$$' -bench 'Copy.*$(ONLY)' -benchtime 1x -v -timeout 0

.PHONY: compare
compare: ## the same load through oncelog and NATS JetStream, in turns; COMPARE="--workload single"
	cd loadgen/compare && go run . $(COMPARE)

# The profile must have no paths of this machine. -trimpath keeps them out of the names of source files. When
# pprof is given a program, it records that name in place of each profiled program's absolute path.
PROFILE_BENCHMARK = go test -trimpath -run '^$$' -o bin/profiles/$(1).test -cpuprofile bin/profiles/$(1).pprof

.PHONY: pgo
pgo: build ## a new profile for the compiler, from a run of the benchmarks; it needs a quiet machine
	rm -rf bin/profiles && $(BIN) bench --only single,batch,setup,read-followers,stale-followers,scan-raw --rounds 1 --profile-dir bin/profiles
	$(call PROFILE_BENCHMARK,totals) ./node/internal/aggregate -bench OneAtATime -benchtime 8x
	$(call PROFILE_BENCHMARK,columns) ./node/internal/aggregate -bench '^BenchmarkColumns$$' -benchtime 1s -events 1000000
	$(call PROFILE_BENCHMARK,meter) ./raftfsm/store -bench 'Meter/meters=1/customers=10000$$' -benchtime 1000x
	go tool pprof -proto -symbolize=none -output cmd/oncelog/default.pgo $(BIN) bin/profiles/*.pprof
	$(GO_TEST) ./cmd/oncelog -run '^TestTheProfileHasNoLocalPaths$$'

# For builds with -pgo=off: compiles one small package with the profile, which shows that Go can read it.
.PHONY: pgo-check
pgo-check:
	go build -pgo=cmd/oncelog/default.pgo unicode/utf8
