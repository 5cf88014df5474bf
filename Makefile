# Shoal needs Go and make, nothing else. `make demo` starts a cluster, `make test` checks the tree, and `make help` lists
# all targets. CONTRIBUTING.md describes the tiers of tests.

SHELL := /bin/bash
.DEFAULT_GOAL := build

# These come only from the command line. Some systems have such variables in their environment.
NAME :=
RELEASE :=
RACE :=
DEBUG :=

MODULE  := github.com/shoal-kv/shoal
VERSION := $(MODULE)/cli/version
TOOLS   := $(CURDIR)/bin/tools

# Everything but the race detector is pure Go and static.
export CGO_ENABLED := 0

# The binary, the tests, go vet and the linter compile with the same flags, so that they share one build cache.
# The engine badger needs a tag and a workspace file, which package badgerdb explains. The other modules in this tree use
# neither: OTHER stands before their commands.
# DWARF costs compiler and linker time, and only debuggers need it: stack traces and profiles do not. DEBUG=1 keeps it.
FORCED := -buildvcs=false -trimpath $(if $(DEBUG),,-gcflags=all=-dwarf=false)
COMMON := $(filter-out -tags=% -buildvcs=% $(FORCED),$(or $(GOFLAGS),$(shell go env GOFLAGS))) $(FORCED)
override GOFLAGS := $(COMMON) -tags=badger
export GOFLAGS
export GOWORK := $(CURDIR)/kv/engine/badgerdb/badger.work
OTHER = GOFLAGS='$(COMMON)' GOWORK=off

git = $(shell git -C $(CURDIR) $(1) 2>/dev/null || echo unknown)

BRANCH  = $(call git,symbolic-ref --short -q HEAD)
BUILT   = $(shell date -u '+%Y-%m-%d %H:%M:%S')
LDFLAGS = $(if $(DEBUG),,-w) \
	-X $(VERSION).gitHash=$(call git,rev-parse --verify -q HEAD) \
	-X $(VERSION).gitBranch=$(BRANCH) \
	-X '$(VERSION).buildTime=$(BUILT)'

# Compiler and linker live for seconds. Without garbage collection they need a third less time.
QUICK   = -toolexec 'env GOGC=off GOMEMLIMIT=1GiB'
COMPILE = go build $(QUICK) -ldflags "$(LDFLAGS)"

.PHONY: help build kv scheduler demo run clean

help: ## this list
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z].*:.*## / { printf "  %-13s %s\n", $$1, $$2 }' Makefile

build: ## bin/shoal; DEBUG=1 adds what a debugger needs
	$(COMPILE) -o bin/shoal ./cmd/shoal

# Store and scheduler are commands of the one binary.
kv scheduler: build

demo: build ## a cluster on this machine
	bin/shoal playground

run: demo

clean: ## removes bin/
	rm -rf bin

##@ Tests (FLAGS are passed to go test: make test FLAGS=-count=1)

.PHONY: test test-e2e test-sim test-race test-clients test-sdk test-all test-long tester fuzz

# The gate replaces GOTEST with .ci/gotest. The time-out applies to each package. `make lint` runs go vet.
GOTEST = go test
TEST   = $(GOTEST) $(QUICK) -vet=off -timeout 20m $(FLAGS)

# Property tests draw the same cases in each run of these tiers. RAPID_SEED=0 draws new ones, as the other tiers do.
test test-race test-e2e: export RAPID_SEED ?= 1

# Many tests wait for elections, so three packages more than there are cores keep them busy. Most have a small heap and
# much garbage, so GOGC saves them time, too.
test: export GOGC = 400
test: ## before each commit: unit tests, the course, and samples of the simulator and a cluster
	$(TEST) -p $$(($$(getconf _NPROCESSORS_ONLN) + 3)) ./...

# These tests wait for timeouts much of their time, so four packages share the cores.
# The test cache does not know that a test depends on the binary, so these tests always run.
test-e2e test-clients test-sdk test-long: export SHOAL_BIN = $(CURDIR)/bin/shoal
test-e2e: build ## real processes under faults, earlier releases, the manual's recipes, a browser
	tools/tier.sh e2e $(TEST) -count=1 -p 4
	cd examples && $(OTHER) $(TEST) -count=1 ./...
	cd test/monitoring && $(OTHER) $(TEST) -count=1 ./...
	cd replica/hashicorp && $(OTHER) $(TEST) -count=1 ./...

test-sim: ## simulated clusters with random faults, and two deliberate bugs
	tools/tier.sh sim $(TEST)

# The packages with goroutines that fit into the gate's time. test-long checks the others.
CONCURRENT = ./kv/raftstore ./kv/raftstore/segmentlog ./kv/raftstore/snapfile ./kv/raftstore/transport ./kv/request/... \
	./kv/storage/... ./kv/server/... ./kv/node/... ./kv/test_raftstore ./kv/engine/memdb ./raft/node ./replica ./rpc ./log \
	./scheduler/client ./scheduler/election ./scheduler/httpapi ./scheduler/meta ./scheduler/server ./spool ./spool/queue \
	./watch ./local ./shoaltest ./services/backup ./client/bulk ./cli/daemon ./cli/spoolcmd \
	./services/gateway/... ./audit ./internal/encryption ./scheduler/history

# These tests process much data on one goroutine, which the race detector makes twenty times slower.
SEQUENTIAL = SizeComesFromTheTables|MergesInAnyOrder|CrashAnywhere|TestConvert|AgainstModel|SnapshotOfALargeValue|RecentIsBounded|FileIsCreatedAndRotated|OldFilesGo|SmallDiskIsNeverFull
# These scenarios of kv/test_raftstore have only some of the faults of the last scenario of their stage.
PARTIAL = (Basic|Clients?|Concurrent|Unreliable|Recover|PersistPartition)(2B|2C|3B)

DETECT = -race -exec $(CURDIR)/tools/race.sh

test-race: export CGO_ENABLED = 1
test-race: export SHOAL_BIN = $(CURDIR)/bin/race/shoal
test-race: ## the packages with goroutines, and a cluster under load, with the race detector; needs a C compiler
	$(COMPILE) -race -o $(SHOAL_BIN) ./cmd/shoal
	$(TEST) $(DETECT) -count=1 -tags badger,racetest -skip '$(SEQUENTIAL)|$(PARTIAL)' ./test/race $(CONCURRENT)
	$(TEST) -race -count=1 -tags badger,racetest -run TestSeedsWithRaceDetector ./test/tester

test-all: test test-e2e test-sim test-race ## the four tiers above

CLIENTS = python rust java
test-clients: build ## TiKV's real clients under faults; needs their toolchains, or CLIENTS=python selects some
	test/clients/install.sh $(CLIENTS)
	SHOAL_CLIENTS='$(CLIENTS)' $(TEST) -count=1 -parallel 3 -tags badger,clients ./test/clients

test-sdk: build ## Shoal's clients for Python and TypeScript, with their linters and guides; needs Python, npm and nginx
	sdk/check.sh
	$(TEST) -count=1 -parallel 8 -tags badger,clients ./test/sdk
	$(TEST) -count=1 -tags badger,clients ./test/tester -run InSDKs

test-long: $(if $(filter list,$(NAME)),,build) ## tests at full size, for many hours; NAME=TestBank selects one, NAME=list lists them
	SHOAL_TEST_SIZE=full tools/tier.sh 'long:$(NAME)' $(TEST) -count=1 -p 1 -timeout 0 -v
	$(if $(NAME),,CGO_ENABLED=1 $(TEST) $(DETECT) -count=1 -p 1 -timeout 0 -tags badger,e2e \
		./audit ./cli/... ./client/... ./cmd/... ./internal/... ./kv/... ./replica/... ./scheduler/... ./services/...)
	$(if $(NAME),,$(MAKE) fuzz FUZZTIME=1m)

# The flags of the tester follow its package. docs/internals/tester.md explains them.
TESTED = $(CURDIR)/bin/$(if $(RACE),race/)shoal
tester: export CGO_ENABLED = $(if $(RACE),1,0)
tester: ## random programs on real processes, as in FLAGS='-for 10m'; RACE=1 adds the race detector, SHOAL_BIN names other servers
	$(if $(SHOAL_BIN),,$(COMPILE) $(if $(RACE),-race) -o $(TESTED) ./cmd/shoal)
	SHOAL_BIN=$(or $(SHOAL_BIN),$(TESTED)) go test $(QUICK) -vet=off -count=1 -timeout 0 -v \
		-tags badger,$(if $(RACE),racetest -race -run WithRaceDetector,e2e -run OnProcesses) \
		./test/tester $(FLAGS)

# Inputs that fail are kept in the package's testdata/fuzz, where `go test` runs them from then on.
FUZZTIME = 10s
fuzz: ## each fuzz target for FUZZTIME=10s; NAME selects some
	@grep -rn --include='*_test.go' '^func Fuzz' . | sed 's/^\(.*\)\/[^/]*:[0-9]*:func \(Fuzz[A-Za-z]*\).*/\1 \2/' | sort -u | \
		grep -e '$(NAME)' | { bad=0; while read -r dir name; do \
			echo "$$dir $$name"; go test $$dir -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) || bad=1; \
		done; exit $$bad; }

##@ Benchmarks

.PHONY: bench measure

bench: build ## puts and gets in a new cluster, or for instance BENCH="ycsb a --rate 2000"
	BENCH="$(BENCH)" tools/bench.sh

measure: ## the measurement NAME of the manual; without NAME, their list
	@tools/measure.sh $(NAME) $(FLAGS)

##@ Code and generated files

.PHONY: lint format tools docs sim-corpus

# With the default GOGC, the linter's garbage collector would mark a large heap again and again.
lint: tools ## the linter and go vet, on the code of all tiers
	GOGC=$${GOGC:-400} GOMEMLIMIT=$${GOMEMLIMIT:-6GiB} $(TOOLS)/golangci-lint run --allow-parallel-runners ./...
	go vet $(QUICK) -tags badger,e2e,sim,racetest,clients ./...
	cd examples && $(OTHER) go vet ./...
	cd replica/hashicorp && $(OTHER) go vet ./...
	cd tools/bench/shop && $(OTHER) go vet ./...
	cd tools/bench/shares && $(OTHER) go vet ./...

format: tools ## formats all Go files
	find . -name '*.go' -not -path './bin/*' -not -path './sdk/*' -not -path '*/testdata/*' -print0 | xargs -0 $(TOOLS)/gofumpt -w

# The tools have a module of their own, so that their dependencies never change Shoal's.
tools: $(TOOLS)/installed

$(TOOLS)/installed: tools/lint/go.mod tools/lint/go.sum
	cd tools/lint && $(OTHER) GOBIN=$(TOOLS) go install tool
	touch $@

# A test fails while these pages are not what this would write.
docs: ## writes the reference pages in docs/ from the code
	go test -count=1 -vet=off ./cmd/shoal -run 'TestReferenceIsCurrent$$' -rewrite
	go test -count=1 -vet=off -tags badger,e2e ./test/integration -run 'TestMetricsPageIsCurrent$$' -rewrite

sim-corpus: ## records new hashes of the simulator's corpus, after an intended change of behaviour
	go test -count=1 -vet=off -tags badger,sim -run '^TestCorpus$$' ./sim -rewrite

##@ Releases

.PHONY: apidiff promise release-data

# apidiff has a module of its own, because it needs a later golang.org/x/tools than the linter.
apidiff: ## fails if a change of a promised Go package breaks programs, and the changelog does not list it
	cd tools/apidiff && $(OTHER) GOBIN=$(TOOLS) go install tool
	tools/apidiff/check.sh $(TOOLS)/apidiff

# test/compat/README.md has the steps of a release.
promise: build ## lists the names that the user docs show, which the next release must keep
	SHOAL_BIN=$(CURDIR)/bin/shoal go test -tags badger,e2e -count=1 -run '^TestPromised' ./cmd/shoal ./test/compat -promise

release-data: build ## saves data of RELEASE=0.7.0, which later releases must open
	$(if $(RELEASE),,$(error name the release: make release-data RELEASE=0.7.0))
	SHOAL_BIN=$(CURDIR)/bin/shoal go test -tags badger,e2e -count=1 -v -run '^TestReleasesOpen$$/^$(RELEASE)-' \
		./test/compat -write-release $(RELEASE)

# Packages for Linux. The same commit gives the same bytes, so their binaries have its time, and no branch. The tool that
# packs them has a module of its own, because the linter must keep the versions of libraries that both need.
.PHONY: package package-sdk licenses
ARCHES = amd64 arm64
package: BRANCH = release
package: BUILT = $(shell TZ=UTC git log -1 --format=%cd --date='format-local:%Y-%m-%d %H:%M:%S')
package: build licenses package-sdk ## bin/package: a .deb and a .tar.gz for amd64 and arm64, and package-sdk
	for arch in $(ARCHES); do \
		GOOS=linux GOARCH=$$arch $(COMPILE) -o bin/linux-$$arch/shoal ./cmd/shoal && \
		tools/package/pack.sh $$arch bin/linux-$$arch/shoal bin/package || exit; \
	done

package-sdk: ## bin/package: the wheel and the npm archive of the clients; needs Python and npm
	tools/package/sdk.sh bin/package

# The tool fails for a module whose licence it does not know. It also saves the source of those whose licence demands that.
# Without GOROOT it takes every package for one of the standard library, and saves nothing.
# The two other ignored modules are replaced by Shoal's own code in kv/engine/badgerdb/shims.
licenses: export GOROOT = $(shell GOROOT= go env GOROOT)
licenses: ## bin/licenses: the licences of all modules in the binary, for packages and images
	cd tools/licenses && $(OTHER) GOBIN=$(TOOLS) go install tool
	GOOS=linux $(TOOLS)/go-licenses save ./cmd/shoal --force --save_path bin/licenses \
		--ignore $(MODULE),github.com/DataDog/zstd,github.com/ngaut/log
	test -s bin/licenses/github.com/cockroachdb/pebble/v2/LICENSE
	install -D -m 644 $(GOROOT)/LICENSE bin/licenses/go.dev/LICENSE
	install -D -m 644 scheduler/dashboard/page/uplot/LICENSE bin/licenses/github.com/leeoniya/uPlot/LICENSE

##@ The stages of the course TinyKV (docs/internals/course.md)

# A stage is the end of its tests' names, in whichever tier they are.
STAGE = go test -vet=off -tags badger,e2e,sim -count=1 -timeout 25m $(FLAGS)

.PHONY: project1 project2 project2a project2aa project2ab project2ac project2b project2c
.PHONY: project3 project3a project3b project3c project4 project4a project4b project4c course

project1: ## a store without raft
	$(STAGE) ./kv/server -run '1$$'

project2: project2a project2b project2c ## raft; parts: project2a (2aa, 2ab, 2ac), 2b, 2c

project2a:
	$(STAGE) ./raft -run '2A[ABC]$$'

project2aa project2ab project2ac: project2%:
	$(STAGE) ./raft -run '2$(shell echo $* | tr a-z A-Z)$$'

project2b:
	$(STAGE) ./kv/test_raftstore ./sim -run '2B$$'

project2c:
	$(STAGE) ./raft ./kv/test_raftstore ./sim -run '2C$$'

project3: project3a project3b project3c ## many regions; parts: project3a, 3b, 3c

project3a:
	$(STAGE) ./raft -run '3A$$'

project3b:
	$(STAGE) ./kv/test_raftstore ./sim -run '3B$$'

project3c:
	$(STAGE) ./scheduler/cluster ./scheduler/schedule -run '3C$$'

project4: project4a project4b project4c ## transactions; parts: project4a, 4b, 4c

project4a project4b project4c: project4%:
	$(STAGE) ./kv/request/... ./kv/txn/... -run '4$(shell echo $* | tr a-z A-Z)$$'

# TinyKV's own test files, with the renames of docs/internals/course.md; FLAGS are for go test, and reach the script in the environment.
course: ## TinyKV's own test files, from the checkout TINYKV=../tinykv
	tools/course.sh "$(TINYKV)"
