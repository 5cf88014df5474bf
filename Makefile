# Shoal needs Go and make, nothing else. `make run` starts a cluster, `make test` checks the tree.
#
#   build run test lint format          for daily work
#   docs                                writes the reference pages in docs/ from the code
#   package deploy-test                 bin/package: a .deb and a .tar.gz for machines with amd64 and arm64; the guides' commands
#   container-test                      the guide's commands for containers, with podman
#   sim sim-long                        simulated clusters with faults: 200 seeds; as many as fit in an hour
#   sim-stages                          the staged suites' scenarios in virtual time, 200 seeds each
#   sim-bugs sim-corpus sim-agree       deliberate bugs; new hashes for the corpus; 100 seeds in three processes
#   fuzz FUZZTIME=10m                   every fuzz target for that long, one after the other; FUZZ=NAME for some of them
#   project1 … project4c                the staged suites, one stage a target
#   course TINYKV=../tinykv             TinyKV's own test files against this tree
#   RACE=1 make test                    the same under the race detector (needs a C compiler)
#
# Benchmarks, and long tests under load, are in tools/measure.mk.

SHELL := /bin/bash
.DEFAULT_GOAL := build

MODULE  := github.com/shoal-kv/shoal
VERSION := $(MODULE)/cmd/shoal/version
TOOLS   := $(CURDIR)/bin/tools

# The race detector is the only thing here that needs cgo; without it everything is pure Go and static.
ifeq ($(RACE),1)
export CGO_ENABLED := 1
RACEFLAG := -race
else
export CGO_ENABLED := 0
RACEFLAG :=
endif

# The engine badger needs a tag and a workspace file, which package badgerdb explains. Everything here is built and tested
# with both. Other modules in this tree are not: OTHER stands before their commands.
export GOFLAGS := $(filter-out -tags=% -trimpath,$(shell go env GOFLAGS)) -trimpath -tags=badger
export GOWORK := $(CURDIR)/badger.work
OTHER = GOFLAGS= GOWORK=off

git = $(shell git -C $(CURDIR) $(1) 2>/dev/null || echo unknown)

BRANCH  = $(call git,symbolic-ref --short -q HEAD)
BUILT   = $(shell date -u '+%Y-%m-%d %H:%M:%S')
LDFLAGS = \
	-X $(VERSION).gitHash=$(call git,rev-parse --verify -q HEAD) \
	-X $(VERSION).gitBranch=$(BRANCH) \
	-X '$(VERSION).buildTime=$(BUILT)'
COMPILE = go build -buildvcs=false -trimpath -ldflags "$(LDFLAGS)"

# Two packages at a time keep the cluster tests, which live on elections of a few hundred milliseconds, off each other's
# cores; the timeout is a package's. .ci/run has a GOTEST of its own, which lets failed packages run once more.
GOTEST = go test
TEST  = $(GOTEST) $(RACEFLAG) -p 2 -timeout 40m
STAGE = go test $(RACEFLAG) -count=1 -timeout 25m

.PHONY: promise release-data build kv scheduler run test ci dev lint format tools docs clean fuzz

build:
	$(COMPILE) -o bin/shoal ./cmd/shoal

# Store and scheduler are commands of the one binary.
kv scheduler: build

run: build
	bin/shoal playground

test:
	go vet ./...
	$(TEST) -vet=off ./...
	cd examples && $(OTHER) $(TEST) ./...
	go build -o bin/monitored ./cmd/shoal
	cd test/monitoring && SHOAL_BIN=$(CURDIR)/bin/monitored $(OTHER) $(TEST) ./...

dev: format lint test

ci:
	.ci/run

# --- the simulator ----------------------------------------------------------------------------------------------------

.PHONY: sim sim-long sim-stages sim-bugs sim-corpus sim-agree

sim: build
	bin/shoal sim --seeds 1..200

# SECONDS_LONG is how long it may take; the seeds begin where `make sim` ends.
SECONDS_LONG ?= 3600
sim-long: build
	bin/shoal sim --seeds 1001..1000000 --for $(SECONDS_LONG)s

# The staged suites' scenarios in virtual time, each with this many seeds.
SEEDS_STAGES ?= 200
sim-stages:
	SHOAL_SIM_SEEDS=$(SEEDS_STAGES) go test -count=1 -timeout 240m -v -run '^TestVirtualStages' ./sim

sim-bugs:
	SHOAL_BUGS=$${SHOAL_BUGS:-all} go test -count=1 -timeout 120m -v -run '^TestSensitivity$$' ./sim

sim-corpus:
	go test -count=1 -run '^TestCorpus$$' ./sim -rewrite

sim-agree:
	SHOAL_SIM_SEEDS=100 go test -count=1 -timeout 30m -v -run '^TestProcessesAgree$$' ./sim

# A test fails while these pages are not what this would write.
docs:
	go test -count=1 ./cmd/shoal -run 'TestReferenceIsCurrent$$' -rewrite
	go test -count=1 ./test/integration -run 'TestMetricsPageIsCurrent$$' -rewrite

# The lists of what users may count on (test/compat/promised) take in what is new; part of making a release.
promise:
	SHOAL_PROMISE=add go test -count=1 -run '^TestPromised' ./cmd/shoal ./test/compat

# A small data directory of a release, which every later build must open: RELEASE is its commit.
release-data:
	SHOAL_RELEASE=$(RELEASE) go test -count=1 -v -run '^TestMakeRelease$$' ./test/compat

# Packages for Linux. The same commit gives the same bytes, so their binaries have its time, and no branch. The tool that
# packs them has a module of its own, because the linter must keep the versions of libraries that both need.
.PHONY: package
ARCHES = amd64 arm64
package: BRANCH = release
package: BUILT = $(shell TZ=UTC git log -1 --format=%cd --date='format-local:%Y-%m-%d %H:%M:%S')
package: build
	for arch in $(ARCHES); do \
		GOOS=linux GOARCH=$$arch $(COMPILE) -o bin/linux-$$arch/shoal ./cmd/shoal && \
		tools/package/pack.sh $$arch bin/linux-$$arch/shoal bin/package || exit; \
	done

# Every command of the pages deploy, operating, monitoring and recovery in docs/, on five machines that are network namespaces. Needs root, and Debian.
.PHONY: deploy-test
deploy-test: ARCHES = $(shell go env GOARCH)
deploy-test: package
	VERSION=0.2.0 tools/package/pack.sh $(ARCHES) bin/linux-$(ARCHES)/shoal bin/package
	SHOAL_MACHINES=$(CURDIR)/bin/package go test -count=1 -timeout 30m -v -run '^TestThePages$$' ./test/deploy

# The commands for containers in docs/deploy.md, with podman. Needs root, and Debian's packages podman, podman-compose, runc and
# iptables.
.PHONY: container-test
container-test: ARCHES = $(shell go env GOARCH)
container-test: package
	SHOAL_MACHINES=$(CURDIR)/bin/package go test -count=1 -timeout 15m -v -run '^TestContainers$$' ./test/deploy

clean:
	rm -rf bin

# --- tools: a module of their own, so that what they need never meets what Shoal needs -------------------------------

tools: $(TOOLS)/installed

$(TOOLS)/installed: tools/go.mod tools/go.sum
	cd tools && $(OTHER) CGO_ENABLED=0 GOBIN=$(TOOLS) go install -buildvcs=false tool
	touch $@

# Inputs that fail are kept in the package's testdata/fuzz, where `go test` runs them from then on.
FUZZTIME = 10s
FUZZ     = .
fuzz:
	@grep -rn --include='*_test.go' '^func Fuzz' . | sed 's/^\(.*\)\/[^/]*:[0-9]*:func \(Fuzz[A-Za-z]*\).*/\1 \2/' | sort -u | \
		grep -e '$(FUZZ)' | { bad=0; while read -r dir name; do \
			echo "$$dir $$name"; go test $$dir -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) || bad=1; \
		done; exit $$bad; }

lint: tools
	GOLANGCI_LINT_CACHE=$(TOOLS)/cache $(TOOLS)/golangci-lint run --allow-parallel-runners ./...

format: tools
	find . -name '*.go' -not -path './bin/*' -not -path '*/testdata/*' -print0 | xargs -0 $(TOOLS)/gofumpt -w

# --- the staged suites: a stage is the end of its tests' names --------------------------------------------------------

.PHONY: project1 project2 project2a project2aa project2ab project2ac project2b project2c
.PHONY: project3 project3a project3b project3c project4 project4a project4b project4c course

project1:
	$(STAGE) ./kv/server -run '1$$'

project2: project2a project2b project2c

project2a:
	$(STAGE) ./raft -run '2A[ABC]$$'

project2aa project2ab project2ac: project2%:
	$(STAGE) ./raft -run '2$(shell echo $* | tr a-z A-Z)$$'

project2b:
	$(STAGE) ./kv/test_raftstore ./sim -run '2B$$'

project2c:
	$(STAGE) ./raft ./kv/test_raftstore ./sim -run '2C$$'

project3: project3a project3b project3c

project3a:
	$(STAGE) ./raft -run '3A$$'

project3b:
	$(STAGE) ./kv/test_raftstore ./sim -run '3B$$'

project3c:
	$(STAGE) ./scheduler/cluster ./scheduler/schedule -run '3C$$'

project4: project4a project4b project4c

project4a project4b project4c: project4%:
	$(STAGE) ./kv/request/... ./kv/txn/... -run '4$(shell echo $* | tr a-z A-Z)$$'

# TinyKV's own test files, with the renames of docs/course.md; FLAGS are for go test, and reach the script in the environment.
course:
	tools/course.sh "$(TINYKV)"

include tools/measure.mk
