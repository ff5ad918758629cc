# `make help` shows the everyday targets, and `make help-all` says what every target does.

SHELL := /bin/sh
GO    ?= go
# .ci/run sets this to scripts/retest.
GOTEST ?= $(GO) test

# The programs embed this file. `make version` copies it to the chart and the SDKs.
override VERSION := $(shell cat internal/version/VERSION)
COMMIT  := $(shell git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || echo unknown)
LDFLAGS := -X github.com/miruvor/miruvor/internal/version.commit=$(COMMIT)

# Directories with a main package; bin/ gets one binary for each.
MAINS := $(patsubst %/main.go,./%,$(wildcard */cmd/*/main.go tools/*/main.go tools/lab/*/main.go))
PLAYGROUND_MAINS := $(filter-out ./tools/%,$(MAINS)) ./tools/miructl
# What must build without cgo: all but RocksDB and the one binary that uses it.
CGO_PACKAGES := /kvnode/rocks|/kvnode/cmd/
# Packages tested with the race detector: all but some slow ones that run no goroutines.
NO_RACE := /internal/archtest|/router/internal/redis/hyperloglog|/shard/collection|/tools/lab/simulator/sim|/tools/lab/simulator/daemons
RACE = $(shell $(GO) list ./internal/... ./shard/... ./kvnode/... ./router/... ./pd/... ./tools/... | grep -vE '$(NO_RACE)')
# What `make race-short` leaves out as well. Under the race detector, router/simtest still runs the Redis server with its scripts,
# and kvnode/store the log files.
SLOW_RACE := /miruvor/(pd|shard|tools)(/|$$)|/kvnode/(rocks|cmd|segment)|/router(/internal/(api/.*|redis/(commands|eval|optimistic|resp|script)|request/(scan|watch)|tenant/load)|/cmd/.*)?$$

# The RocksDB to build with: the system's if empty, else a directory with include/ and lib/,
# or a version that micromamba fetches from conda-forge.
export ROCKSDB ?=
NEWEST_ROCKSDB := 11.8.1
NEWEST_IF_AVAILABLE := $(if $(shell command -v micromamba),$(NEWEST_ROCKSDB))
# The RocksDB that `make dist` ships. The newest has bug fixes that 7.8 lacks (kvnode/rocks/README.md).
DIST_ROCKSDB = $(or $(ROCKSDB),$(NEWEST_IF_AVAILABLE))
# The oldest Go that a release may have: earlier ones have known vulnerabilities.
RELEASE_GO := 1.27.5
# Goes before every command that compiles CGO_PACKAGES.
WITH_ROCKSDB := scripts/with-rocksdb
BUILD = $(WITH_ROCKSDB) $(GO) build -o bin/
BUILD_PLAYGROUND = $(BUILD) -ldflags '-w $(LDFLAGS)' $(PLAYGROUND_MAINS)
# The compiler and the linker collect garbage only at 1 GiB, which saves a fifth of their CPU. The tests do not
# inherit that. Unlike a compiler flag, it keeps one build cache for make and for a plain go command.
# `make lint` runs vet, so go test need not.
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -vet=off '-toolexec=env GOGC=off GOMEMLIMIT=1GiB'
endif

# Linters and generators are built from the modules in tools/deps into .cache.
TOOLS := $(CURDIR)/.cache/bin
GOLANGCI := $(TOOLS)/golangci-lint
BUF := $(TOOLS)/buf
ETCD := $(TOOLS)/etcd
BENCHSTAT := $(TOOLS)/benchstat
GRPCURL := $(TOOLS)/grpcurl
APIDIFF := $(TOOLS)/apidiff
NFPM := $(TOOLS)/nfpm
GOTESTSUM := $(TOOLS)/gotestsum
ACTIONLINT := $(TOOLS)/actionlint
GOVULNCHECK := $(TOOLS)/govulncheck
CYCLONEDX := $(TOOLS)/cyclonedx-gomod
# The absolute path of an installed helm saves building one.
HELM ?= $(TOOLS)/helm

PREFIX ?= /usr/local
# The name of the container image without its tag. Registries accept only lower case.
IMAGE ?= miruvor
IMAGE_NAME = $(shell echo '$(IMAGE)' | tr A-Z a-z)
BUILD_DIST = export ROCKSDB='$(DIST_ROCKSDB)' && scripts/deps && $(WITH_ROCKSDB) scripts/dist $(COMMIT)
WARN_OF_VERSIONS = ROCKSDB='$(DIST_ROCKSDB)' scripts/dist-warnings $(RELEASE_GO) $(NEWEST_ROCKSDB)
WRITE_CHECKSUMS := cd dist && sha256sum -- *miru* >SHA256SUMS && cat SHA256SUMS
# The Debian 12 that `make package-test` copies for each machine; made if it is missing.
DEBIAN_ROOT ?= .cache/bookworm

# Releases 0.1 to 1.0.0-rc.4: their stored data opens (docs/internals/levels.md). The tests of stored data read this line.
RELEASED := 4484d2747aefb019251a51a7baf4eaebfa1bde80 d355b607e271333f1efdb9ba70ab6b32b08c4c9b 95bb30ed51d9d625bf19658b45e7889dea9e389c 30b5da0fe72db6fc69d86b43220f2826bd91c82c e6c42c6090307ee53cdda4a1b1d8b4ce30877e48 545e38ff431f6228f764f972fdd02626fa9b5a9a 0e64c53f1aab5b921d824097c9d5f3de90ffcac3 e8b9238f3313d4104adbde77426aa0ac74a35514 1528fa318c3d93f8dca544f12710f09ecb71eb27
# The one release whose interfaces hold, and whose processes work beside those of this commit.
LAST_RELEASE := $(lastword $(RELEASED))
# The last release that does not support level.Oldest.
BELOW_FLOOR := e8b9238f3313d4104adbde77426aa0ac74a35514
# The commit that `make counts` compares with and `make two-releases` upgrades from, and the tests that the latter runs.
BEFORE   ?= $(LAST_RELEASE)
UPGRADES ?= TwoReleases

# Many tests wait for timers and disks, so more of them run at once than there are cores.
TEST_PACKAGES_AT_ONCE ?= $(shell echo $$(($$(nproc) + 2)))
TEST_FLAGS = -p $(TEST_PACKAGES_AT_ONCE) -parallel 8 -timeout 40m
PKG      ?= ./...
# SHORT=-short shortens `make e2e`, the tests of RocksDB, and those of the packages.
SHORT    ?=
# If this is empty, race, sanitize and a short dist-e2e leave out the tests that call slowtest.Skip.
SLOW_TESTS ?= 1
SEEDS    ?= 200
# Seeds within which a planted bug must be found.
MUTANT_SEEDS ?= 600
# Inputs for each fuzz target, or a duration.
FUZZTIME ?= 100000x
ROUNDS   ?= 200
STORAGE_ROUNDS ?= 20
# Planted bugs that show in a real cluster within some rounds.
CHAOS_MUTANTS ?= $(shell grep -l '^Reported as' tools/lab/simulator/mutants/*.patch | xargs basename -s .patch | paste -sd,)
# E2E_FULL=1 loads all words, E2E_ROUNDS=200 injects 200 faults instead of 10.
E2E_TIMEOUT ?= 90m
# The end-to-end tests to run, as a regular expression.
E2E ?= EndToEnd
E2E_PACKAGES = $(shell grep -rl --include='*_test.go' '^func TestEndToEnd' ./tools | xargs dirname | sort -u)
RUN_E2E = env GRPCURL="$(GRPCURL)" $(GOTEST) $(SHORT) -count=1 -p 2 -parallel 4 -timeout $(E2E_TIMEOUT) -run '$(E2E)' $(E2E_PACKAGES)
RUN_RESTARTS = $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run FilledStoresKeepEveryKey ./tools/lab/e2e
# The miruload command that `make bench` runs (docs/internals/benchmarks.md), and further flags for it.
STUDY       ?= bench
BENCH_FLAGS ?=
# The time limit of the default study.
BENCH_SECONDS ?= 900
# The studies that run etcd, and their flags.
STUDY_FLAGS_bench   = --etcd $(ETCD) --budget $(BENCH_SECONDS)s
STUDY_FLAGS_targets = --etcd $(ETCD)
STUDY_FLAGS_overview = --etcd $(ETCD)
STUDY_FLAGS_watch   = --etcd $(ETCD)
STUDY_FLAGS_transactions = --etcd $(ETCD)
STUDY_FLAGS_etcd-api = --etcd $(ETCD)
STUDY_FLAGS_etcd-tenants = --etcd $(ETCD)
# What `make bench-diff` compares: benchmarks by name, BENCH_COUNT times for
# BENCH_TIME each, here and at the commit BASE.
BASE        ?= $(shell git rev-parse --verify --quiet origin/main || git merge-base HEAD main)
BENCH       ?= .
BENCH_COUNT ?= 6
BENCH_TIME  ?= 200ms

.DEFAULT_GOAL := help

# What `make help` opens with.
EVERYDAY := build playground test test-all e2e race sim chaos fmt lint proto reference ci

.PHONY: help help-all
help:
	@echo 'Everyday targets'
	@for target in $(EVERYDAY); do sed -n "s/^$$target:.*## /$$target /p" Makefile; done | \
		awk '{ name = $$1; sub(/^[^ ]* /, ""); printf "  %-12s %s\n", name, $$0 }'
	@printf '\nThe other targets, which `make help-all` explains'
	@awk -F : -v everyday=' $(EVERYDAY) ' ' \
		/^##@ / { printf "\n  %-17s", substr($$0, 5); width = 0 } \
		/^[a-z0-9-]+:.*## / && !index(everyday, " " $$1 " ") { \
			if (width > 65) { printf "\n%19s", ""; width = 0 } \
			printf " %s", $$1; width += length($$1) + 1 } \
		END { print "" }' Makefile

help-all:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  %-20s %s\n", $$1, $$2 }' Makefile

##@ Build and run
.PHONY: deps deps-newest-rocksdb deps-runner build install dist image playground playground-modules playground-std clean

deps: ## Install g++ and RocksDB if they are missing.
	@scripts/deps

deps-newest-rocksdb:
	@ROCKSDB='$(NEWEST_IF_AVAILABLE)' scripts/deps

# What the tests need beyond Go's container image, in which the workflows of .github run.
deps-runner: deps deps-newest-rocksdb
	scripts/system-packages --no-start e2fsprogs fuse3 iproute2 jq procps
	scripts/redis-tools
	scripts/e2e-tools

build: deps ## Build every binary into bin/.
	$(BUILD) -ldflags '$(LDFLAGS)' $(MAINS)

# sudo often hides go; then the binaries of an earlier `make build` are installed.
install: $(if $(shell command -v $(GO)),build) ## Install programs, units, man pages and completion below PREFIX (/usr/local).
	scripts/install bin "$(PREFIX)" "$(DESTDIR)"

dist: $(NFPM) ## Build a Debian package, a tarball with static binaries, a wheel and an npm tarball into dist/.
	$(BUILD_DIST) packages $(NFPM)
	@$(WRITE_CHECKSUMS)
	@$(WARN_OF_VERSIONS)

.PHONY: tarball
tarball: ## Build only the tarball.
	$(BUILD_DIST) tarball
	@$(WARN_OF_VERSIONS)

image: ## Build the container image IMAGE (miruvor), tagged with the version, and try it; needs only Docker.
	scripts/image '$(IMAGE_NAME)' $(VERSION) $(COMMIT)

playground: ## Build the daemons and miructl, and start a cluster on this machine; Ctrl-C stops it.
	@echo '[1/3] Fetching what is missing of g++, RocksDB and the Go modules.'
	@$(MAKE) --no-print-directory -j3 deps playground-modules playground-std
	@echo '[2/3] Building $(notdir $(PLAYGROUND_MAINS)) into bin/. The first build takes a few minutes.'
	@$(BUILD_PLAYGROUND)
	@echo '[3/3] Running bin/miructl playground.'
	@bin/miructl playground

# These two only fill Go's caches. They are silent, because sudo may be asking for a password, and the build repeats any error.
# GOMAXPROCS is also the number of concurrent downloads.
playground-modules:
	@GOMAXPROCS=16 CGO_ENABLED=1 $(GO) list -deps $(PLAYGROUND_MAINS) >/dev/null 2>&1 || true

# These packages need neither a download nor a C compiler.
playground-std:
	@$(GO) build crypto/ecdsa crypto/rsa encoding/xml html/template log/slog runtime/pprof 2>/dev/null || true

clean: ## Remove what was built; data/ stays.
	rm -rf bin dist .cache

##@ Check the source
.PHONY: fmt proto lint lint-sources lint-binaries lint-interfaces lint-go lint-cpp lint-proto lint-compat lint-examples lint-workflows lint-console lint-reference vulncheck console sdk sdk-lint interfaces reference build-nocgo ci retest-tools

fmt: $(GOLANGCI) ## Format the Go code as lint wants it.
	$(GOLANGCI) fmt

proto: $(BUF) ## Generate the Go code of the .proto files.
	cd proto && PATH="$(TOOLS):$$PATH" buf generate

lint: lint-sources lint-binaries ## Check style, correctness, generated files and compatibility with the last release.

lint-sources: lint-go lint-cpp lint-proto lint-compat lint-examples lint-workflows

# These start a cluster, or share files with a test.
lint-binaries: lint-interfaces lint-reference lint-console

# With -trimpath, checkouts share cgo's output in the build cache. That output names its source files by
# their absolute paths, and linters open them. The flag gives each checkout its own output.
OWN_CGO_OUTPUT = -gcflags=./kvnode/rocks/...=-D=$(firstword $(shell pwd | cksum))

# The linter checks the formatting too.
lint-go: private export GOGC = 400
lint-go: private export GOMEMLIMIT = 4GiB
lint-go: deps $(GOLANGCI)
	GOFLAGS="$$($(GO) env GOFLAGS) $(OWN_CGO_OUTPUT)" $(WITH_ROCKSDB) $(GOLANGCI) run
	cd tools/lab/chart && $(GOLANGCI) run
	@for s in scripts/* deploy/package/setup deploy/package/p* deploy/helm/miruvor/files/* deploy/docker/miruvor-* deploy/helm/apply .ci/run; do $$(sed -n '1s/^#!//p' $$s) -n $$s || exit 1; done

lint-cpp: deps
	$(WITH_ROCKSDB) scripts/lint-cpp

lint-proto: $(BUF)
	@PATH="$(TOOLS):$$PATH" scripts/proto-check

lint-compat: $(BUF) $(APIDIFF)
	@PATH="$(TOOLS):$$PATH" scripts/compat-check $(LAST_RELEASE)

lint-interfaces: build
	MIRUVOR_BIN="$(CURDIR)/bin" $(GO) test -count=1 -v -run ListedInterfaces ./tools/lab/e2e

lint-examples:
	scripts/lint-examples

lint-workflows: $(ACTIONLINT)
	$(ACTIONLINT) .github/workflows/*.yml

lint-console:
	scripts/console lint

vulncheck: deps $(GOVULNCHECK) ## Look for calls of Go code with known vulnerabilities; reads vuln.go.dev, or the URL in VULNDB.
	$(WITH_ROCKSDB) $(GOVULNCHECK) $(if $(VULNDB),-db '$(VULNDB)') $(PKG)

console: ## Format the console's page, and build it into router/internal/api/console/static; needs Node.js.
	scripts/console build

sdk: $(BUF) ## Generate the messages and the reference pages of the Python and Node.js clients, and format their sources and examples.
	PATH="$(TOOLS):$$PATH" scripts/sdk generate

sdk-lint: $(BUF) ## Lint and type-check the Python and Node.js clients, their tests and examples, and compare their API with the last release.
	PATH="$(TOOLS):$$PATH" scripts/sdk lint $(LAST_RELEASE)

lint-reference: build $(BUF)
	MIRUVOR_BIN="$(CURDIR)/bin" BUF="$(BUF)" $(GO) test -count=1 -run '^TestReference' ./tools/lab/e2e

reference: build $(BUF) ## Generate the pages on flags, settings, metrics, health and gRPC in docs/reference.
	MIRUVOR_BIN="$(CURDIR)/bin" BUF="$(BUF)" E2E_UPDATE=1 $(GO) test -count=1 -run '^TestReference' ./tools/lab/e2e
	E2E_UPDATE=1 $(GO) test -count=1 -run '^TestTheImporterListsTheServedCommands$$' ./router/internal/redis/resp

interfaces: build ## Add new verbs, flags, settings, routes, Redis commands and metrics to the list that lint protects.
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_UPDATE=1 $(GO) test -count=1 -run ListedInterfaces ./tools/lab/e2e

build-nocgo: ## Check that all but the storage daemon builds without cgo.
	GO='$(GO)' scripts/build-nocgo $$($(GO) list -f '{{if .GoFiles}}{{.ImportPath}}{{end}}' ./... | grep -vE '$(CGO_PACKAGES)')

ci: ## Run what the continuous integration runs, or only its SECTIONS, separated by commas.
	.ci/run $$(echo '$(SECTIONS)' | tr , ' ')

retest-tools: $(GOTESTSUM) ## Build what scripts/retest needs to judge failed tests.
	$(GO) build -o $(TOOLS)/ ./tools/lab/ci/testgate

##@ Test
.PHONY: test test-all flakes test-rocksdb test-newest-rocksdb race race-short sanitize fuzz e2e e2e-short console-test sdk-test sdk-faults sdk-bench scenarios s3-outage memory-limit grow queue-faults queue-backlog queue-bursts applications spread-applications ssh-test two-releases two-releases-short below-floor dist-test blackouts endurance endurance-short dist-restarts dist-e2e word-list package-test years-test chart-test

test: deps ## The quick check: every package's tests but the slow ones, simulator seeds, and one real cluster.
	@$(BUILD_PLAYGROUND)
	@GO='$(GO)' $(WITH_ROCKSDB) scripts/run-tests quick $(TEST_FLAGS)

test-all: deps ## Run every package's tests at their full size, but not the end-to-end ones.
	@GO='$(GO)' $(WITH_ROCKSDB) scripts/run-tests all $(TEST_FLAGS)

flakes: REPEATS ?= 300
flakes: FLAKE_TIME ?= 3h
flakes: deps ## Find flaky tests: run the quick ones of PKG that match RUN REPEATS (300) times, on busy cores and with pauses, for at most FLAKE_TIME (3h).
	$(GO) build -o $(TOOLS)/ ./tools/lab/ci/flakes
	$(WITH_ROCKSDB) $(TOOLS)/flakes -count $(REPEATS) -time $(FLAKE_TIME) -run '$(RUN)' $(PKG)

test-rocksdb: deps ## Run only the tests that use RocksDB; ROCKSDB selects another than the system's.
	$(WITH_ROCKSDB) $(GOTEST) $(SHORT) ./kvnode/rocks/... ./kvnode/cmd/...

test-newest-rocksdb: deps ## The same with the newest supported RocksDB, and move data between the two; skipped without micromamba.
	@set -e; if [ -n '$(NEWEST_IF_AVAILABLE)' ]; then \
		ROCKSDB= $(WITH_ROCKSDB) $(GO) test -c -o .cache/system-rocksdb.test ./kvnode/rocks; \
		MIRUVOR_ROCKS_OTHER="$(CURDIR)/.cache/system-rocksdb.test" $(MAKE) test-rocksdb ROCKSDB=$(NEWEST_ROCKSDB); \
	else echo "test-newest-rocksdb: SKIPPED: RocksDB $(NEWEST_ROCKSDB) is NOT tested. Install micromamba." >&2; fi

race: deps ## Run all but the longest tests under the race detector.
	MIRUVOR_SLOW_TESTS=$(SLOW_TESTS) $(WITH_ROCKSDB) $(GOTEST) -p $(TEST_PACKAGES_AT_ONCE) -race -short -timeout 40m $(RACE)

race-short: ## The same for the stores' and routers' data path alone.
	$(MAKE) race SLOW_TESTS= RACE="$$(printf '%s\n' $(RACE) | grep -vE '$(SLOW_RACE)' | sed 's|github.com/miruvor/miruvor|.|' | xargs)"

sanitize: PKG = ./kvnode/rocks/...
sanitize: deps ## Run the C++ under ASan, UBSan and TSan, alone and in the tests of PKG (./kvnode/rocks/...).
	MIRUVOR_SLOW_TESTS=$(SLOW_TESTS) $(WITH_ROCKSDB) scripts/sanitize $(PKG)

fuzz: deps ## Run each fuzz target of PKG (./...) for FUZZTIME (100000x) inputs.
	@$(WITH_ROCKSDB) scripts/fuzz "$(FUZZTIME)" $(PKG)

e2e: build $(GRPCURL) ## Run the end-to-end tests against the built binaries.
	MIRUVOR_BIN="$(CURDIR)/bin" $(RUN_E2E)

e2e-short: SHORT = -short
e2e-short: e2e ## The same without the longest; CI runs this.

console-test: build ## Test the console and GET /v1/watch in headless Chromium; skipped without it.
	MIRUVOR_BIN="$(CURDIR)/bin" scripts/console test

sdk-test: build ## Run the Go, Python and Node.js clients through one set of faults, and install the packages from git.
	scripts/sdk tools
	MIRUVOR_BIN="$(CURDIR)/bin" $(GOTEST) -count=1 -run 'TestSDK(Clients|Packages)' ./tools/lab/e2e

sdk-faults: INCREMENTS ?= 100000
sdk-faults: build ## Make INCREMENTS (100000) from Python and Node.js while routers and stores are killed.
	scripts/sdk tools
	MIRUVOR_BIN="$(CURDIR)/bin" SDK_INCREMENTS=$(INCREMENTS) $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run TestSDKIncrements ./tools/lab/e2e

sdk-bench: SDK_BENCH_TIME ?= 5s
sdk-bench: build ## Measure the Python and Node.js clients beside unary calls and the Go client, for SDK_BENCH_TIME (5s) each.
	scripts/sdk tools
	MIRUVOR_BIN="$(CURDIR)/bin" SDK_BENCH_TIME=$(SDK_BENCH_TIME) $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run TestSDKBenchmark ./tools/lab/e2e

scenarios: build ## Run the end-to-end tests that take longest: a zone is lost, a store flaps or is slow, shards split by themselves, twelve hosts meet faults (needs root).
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_SCENARIOS=1 $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run 'EndToEndScenario$(SCENARIOS)' ./tools/lab/e2e

s3-outage: build ## Back up and restore 2 GB while S3 is slow, fails, and is down for three minutes; installs its tools.
	scripts/e2e-tools
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_REQUIRE_S3=1 E2E_FULL=$(if $(SHORT),,1) $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run OutageOfS3 ./tools/lab/e2e

memory-limit: MEMORY_TIME ?= 10m
memory-limit: build ## Load stores of 512 MiB each for MEMORY_TIME (10m), in cgroups if it can make them.
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_MEMORY_TIME=$(MEMORY_TIME) E2E_MEMORY_FLAGS='$(BENCH_FLAGS)' \
		$(GO) test -count=1 -v -timeout 0 -run MemoryLimit ./tools/lab/e2e

grow: GROW_KEYS ?= 10000000
grow: build ## Split one shard of GROW_KEYS (10 million) keys into 16 under load (plots: bench/grow.html), and time the write pause.
	@mkdir -p bench
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_GROW_KEYS=$(GROW_KEYS) E2E_GROW_FLAGS='--html=$(CURDIR)/bench/grow.html $(BENCH_FLAGS)' \
		$(GO) test -count=1 -v -timeout 0 -run 'OneShardGrows|SplitsPauseWrites' ./tools/lab/e2e

queue-faults: JOBS ?= 20000
queue-faults: build ## Run JOBS (20000) jobs of BullMQ while stores are killed and a shard splits; none may be lost.
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_JOBS=$(JOBS) $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run 'EndToEndJobQueues/planted' ./tools/lab/e2e

queue-backlog: build ## Clean and drain 100,000 jobs of BullMQ in a namespace of one shard; a drain of 140,000 must be refused.
	@scripts/require-node
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_BACKLOG=1 $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run 'EndToEndJobQueues/planted' ./tools/lab/e2e

queue-bursts: JOBS ?= 30000
queue-bursts: build ## Run jobs of 1 MB and JOBS (30000) delayed ones with five queue libraries while a leader is killed; installs them.
	scripts/system-packages --no-start php-cli php-laravel-framework php-nrk-predis ruby-sidekiq python3-celery python3-rq
	@scripts/require-node
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_BURSTS=$(JOBS) $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run LargeJobsAndABurst ./tools/lab/e2e

applications: build ## Run rspamd, Laravel, Sidekiq, Celery and BullMQ on one cluster while routers and stores are killed; installs them.
	scripts/system-packages --no-start rspamd php-cli php-laravel-framework php-nrk-predis ruby-sidekiq python3-celery python3-redis
	@scripts/require-node
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_APPLICATIONS=1 $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run ApplicationsShare ./tools/lab/e2e

spread-applications: build ## Run BullMQ, a cache with tags, Sidekiq and Laravel before, during and after a spreading while leaders are killed; installs them.
	scripts/system-packages --no-start php-cli php-laravel-framework php-nrk-predis ruby-sidekiq
	@scripts/require-node
	MIRUVOR_BIN="$(CURDIR)/bin" E2E_APPLICATIONS=1 $(GO) test -count=1 -v -timeout $(E2E_TIMEOUT) -run ApplicationsOutlastASpreading ./tools/lab/e2e

ssh-test: SSH_STORES ?= 3,6,9,12
ssh-test: build ## Run miruload capacity over ssh on twelve network namespaces; needs root, and installs OpenSSH.
	@[ -x /usr/sbin/sshd ] && command -v ssh >/dev/null && command -v ip >/dev/null || \
		scripts/system-packages --no-start openssh-server openssh-client iproute2
	MIRUVOR_BIN="$(CURDIR)/bin" SSH_STORES=$(SSH_STORES) $(GO) test -count=1 -v -run CapacityOverSSH ./tools/miruload/cli

two-releases: build ## Upgrade clusters of the commit BEFORE (the last release) under load, in every order, and back.
	before=$$(scripts/build-commit $(BEFORE)) && MIRUVOR_BIN_BEFORE="$$before" MIRUVOR_BIN="$(CURDIR)/bin" \
		$(GOTEST) -count=1 -v -parallel 4 -timeout 1h -run '$(UPGRADES)' ./tools/lab/e2e

two-releases-short: UPGRADES = TwoReleases(InEveryOrder|UpToTheRaise|KeepThePromise)/r123p
two-releases-short: ## The same in one order; skipped if the checkout lacks that commit.
	@if git cat-file -e '$(BEFORE)^{commit}' 2>/dev/null; then \
		$(MAKE) two-releases BEFORE=$(BEFORE) UPGRADES='$(UPGRADES)'; \
	else echo "two-releases: SKIPPED: this checkout lacks $(BEFORE), so upgrades from it are NOT tested. Run git fetch --unshallow." >&2; fi

below-floor: build ## Start new processes in a cluster of the release BELOW_FLOOR, and upgrade it after power cuts; needs FUSE.
	older=$$(scripts/build-commit $(BELOW_FLOOR)) && MIRUVOR_BIN_BELOW_FLOOR="$$older" MIRUVOR_BIN="$(CURDIR)/bin" \
		$(GOTEST) $(SHORT) -count=1 -v -timeout 1h -run BelowTheFloor ./tools/lab/e2e

dist-test: dist build word-list ## Restart each process of the tarball with 300 MB in each store, then run four faults of miruchaos on it.
	E2E_RESTART_MB=300 E2E_RESTART_ROUNDS=1 scripts/with-package tar $(RUN_RESTARTS)
	scripts/with-package tar sh -c '"$$MIRUVOR_BIN/miruchaos" suite $@'

dist-restarts: dist build word-list ## Restart each process of the Debian package and of the tarball six times, with all words and 1 GB more.
	set -e; for package in deb tar; do \
		E2E_FULL=1 E2E_RESTART_MB=1000 E2E_RESTART_ROUNDS=3 scripts/with-package $$package $(RUN_RESTARTS); \
	done

dist-e2e: private GOTEST = $(GOTESTSUM) --format=pkgname --
dist-e2e: dist build $(GRPCURL) $(GOTESTSUM) ## Run the end-to-end tests against the binaries of the tarball, and list those skipped; installs their tools.
	scripts/redis-tools
	scripts/e2e-tools
	MIRUVOR_SLOW_TESTS=$(SLOW_TESTS) scripts/with-package tar $(RUN_E2E)

endurance: dist build ## Load the tarball's stores, of 8 GB each, for an hour of repairs (plots: bench/endurance); needs 56 GB of disk.
	scripts/with-package tar sh -c '"$$MIRUVOR_BIN/miruchaos" endurance --report bench/endurance'

blackouts: dist build word-list ## Cut the power of the tarball's stores, of 8 GB each, ten times under load; needs root and 41 GB of disk.
	scripts/with-package tar sh -c '"$$MIRUVOR_BIN/miruchaos" blackouts $(if $(SHORT),--rounds 2 --data-bytes 200000000)'

endurance-short: dist build ## The same with 66 MB, in two minutes.
	scripts/with-package tar sh -c '"$$MIRUVOR_BIN/miruchaos" endurance --short --report bench/endurance-short'

word-list:
	@[ -e /usr/share/dict/american-english-huge ] || scripts/system-packages wamerican-huge

package-test: dist ## Follow docs/operations/deploy.md on three fresh Debian 12 containers, then upgrade and purge; needs root.
	scripts/package-test $(DEBIAN_ROOT) $(SHORT)

years-test: dist ## Take a cluster of the last release through an upgrade, every change of its machines and a restore, on containers; needs root.
	released=$$(scripts/build-commit $(LAST_RELEASE) dist) && scripts/years-test $(DEBIAN_ROOT) "$$released" $(SHORT)

chart-test: build $(HELM) ## Check the Helm chart; as root, also run its pods and the compose file's services in namespaces.
	cd tools/lab/chart && HELM="$(HELM)" MIRUVOR_BIN="$(CURDIR)/bin" $(GOTEST) -count=1 -v -parallel 4 -timeout 20m ./...

##@ Inject faults
# tools/miruchaos/cli/suite.go lists their faults.
SUITES := bank backup-faults pipelines queues combined-faults split-faults link-faults power-cuts disk-faults
.PHONY: router-seeds backup-seeds etcd-seeds hundred model model-large sim soak mutants chaos chaos-mutants skewclock $(SUITES) bad-disks pairs real-pairs

sim: ## Run the deterministic simulator over SEEDS seeds (200).
	$(GO) run ./tools/lab/simulator -seeds $(SEEDS)

soak: SEEDS = 2000
soak: ## Run the simulator over SEEDS (2000) fresh seeds, or those from FROM on, on all cores.
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/ ./tools/lab/simulator
	@scripts/soak $(SEEDS) $(FROM)

router-seeds: SEEDS = 2000
router-seeds: ## Run the router's Redis commands under virtual time and faults, for SEEDS (2000) seeds.
	$(GO) test -count=1 -timeout 1h ./router/simtest -seeds $(SEEDS)

backup-seeds: SEEDS = 200
backup-seeds: ## Cross faults of a primary with faults of its backups' bucket, for SEEDS (200) fresh seeds, or those from FROM on.
	$(GO) test -count=1 -timeout 0 -run '^TestARestoreOrPromotionGivesTheStateThatItPrints$$' ./tools/lab/simulator/daemons \
		-backup-seeds $(SEEDS) $(if $(FROM),-from $(FROM),-fresh)

etcd-seeds: SEEDS = 200
etcd-seeds: ## Compare etcd's API with the embedded etcd, and run it through faults, for SEEDS (200) fresh seeds, or those from FROM on.
	$(GO) test -count=1 -timeout 0 -run '^TestEtcdAPI' ./tools/lab/simulator/daemons -etcd-seeds $(SEEDS) $(if $(FROM),-from $(FROM),-fresh)

hundred: MACHINES = 10,100
hundred: ## Run whole clusters of MACHINES (10,100) stores and routers through faults and growth, in virtual time; needs 12 GiB.
	GOMEMLIMIT=11GiB $(GO) test -count=1 -v -timeout 2h -run '^TestManyMachinesLoseNothingAndComeToRest$$' ./tools/lab/simulator/daemons -machines $(MACHINES)

model: MODEL ?= small
model: ## Check the models of recovery, splits and transactions with Spin, and replay simulator runs against the first.
	@command -v spin >/dev/null || scripts/system-packages spin
	MODEL=$(MODEL) $(GO) test -count=1 -v -timeout 1h -run 'PromisesHold|EachRuleIsNeeded|ModelAllows' ./tools/lab/model ./tools/lab/simulator/sim

model-large: ## The same with larger bounds and more runs; needs 8 GiB.
	$(MAKE) model MODEL=large

mutants: MUTANTS ?= $(sort $(basename $(notdir $(wildcard tools/lab/simulator/mutants/*.patch))))
mutants: export STEP_SETTINGS = $(call settings,ROCKSDB MUTANT_SEEDS)
mutants: deps ## Prove the simulator: it must find every planted bug (or MUTANTS) within MUTANT_SEEDS (600). Continues as release-check does.
	$(GO) build -o $(TOOLS)/ ./tools/lab/simulator/mutate
	@$(WITH_ROCKSDB) scripts/run-steps mutants "$$(echo '$(MUTANTS)' | tr , ' ')" $(TOOLS)/mutate -seeds $(MUTANT_SEEDS)

chaos: build ## Run a real cluster under ROUNDS (200) faults and check linearizability.
	bin/miruchaos --rounds $(ROUNDS)

chaos-mutants: build ## Prove miruchaos: it must find CHAOS_MUTANTS in a real cluster.
	$(WITH_ROCKSDB) $(GO) run ./tools/lab/simulator/mutate -chaos bin -only $(CHAOS_MUTANTS)

skewclock: build
	$(WITH_ROCKSDB) $(GO) build -tags skewclock -o bin/miruvor-kvnode-skewclock ./kvnode/cmd/miruvor-kvnode

bank: skewclock ## Run transfers between shards under ROUNDS (30) faults of each group, and check the sum; needs FUSE.
backup-faults: skewclock ## Restore every delta of a continuous backup, and compare its standby, under ROUNDS (20) faults of each group; needs FUSE.
pipelines: build ## Run ordered Redis pipelines under ROUNDS (30) faults of each group; no command may overtake another.
queues: build ## Run job queues under ROUNDS (30) faults of each group; each element must come out once.
combined-faults: build ## Check the local reads of combined processes under ROUNDS (30) faults of each group; needs FUSE.
split-faults: build ## Split shards beside ROUNDS (30) faults, and beside STORAGE_ROUNDS (20) power cuts; needs FUSE.
link-faults: build ## Break links and hang processes ROUNDS (30) times; cluster health must name each fault.
power-cuts: skewclock ## Cut the power of a real cluster STORAGE_ROUNDS (20) times in each mode, during changes of it, and with a lost disk or late store; needs FUSE.
disk-faults: build ## Fill disks, remove logs and damage tables of a real cluster, STORAGE_ROUNDS (20) times; needs FUSE.
$(SUITES): ROUNDS = 30
backup-faults: ROUNDS = 20
$(SUITES):
	bin/miruchaos suite $@ --rounds $(ROUNDS) --storage-rounds $(STORAGE_ROUNDS)

bad-disks: dist build ## Harm each kind of file and the disk of one of the tarball's stores, over 200 times; the cluster must heal. Needs FUSE.
	scripts/with-package tar sh -c '"$$MIRUVOR_BIN/miruchaos" bad-disks $(if $(SHORT),--passes 1 --only "^flip:")'

pairs: ## Simulate every ordered pair of faults, or those that match PAIRS, with PAIR_SEEDS (4) seeds from FROM (1) on.
	$(GO) test -count=1 -v -timeout 0 -run '^TestPairs$$' ./tools/lab/simulator/daemons \
		-pairs '$(or $(PAIRS),.*)' -seeds $(or $(PAIR_SEEDS),4) -from $(or $(FROM),1) -logs '$(CURDIR)/bench/pairs'

real-pairs: skewclock ## Inject the pairs that depend on RocksDB's files, or those that match PAIRS, into real clusters.
	bin/miruchaos pairs --only '$(PAIRS)' --seeds $(or $(PAIR_SEEDS),1) --seed $(or $(FROM),1)

##@ Release
.PHONY: release-check long-check release-status scheduled-steps version tag-check release release-image publish

RELEASE_STEPS := $(shell grep -o '^[a-z][^ ;]*' .ci/release-steps 2>/dev/null)

# settings lists those of some variables that the user has set. scripts/run-steps keeps results apart
# by them, so that a shortened run does not count as the full one.
settings = $(strip $(foreach v,$1,$(if $(and $(filter command environment,$(origin $v)),$($v)),$v=$($v))))

release-check release-status: export STEP_FORM = short
release-check release-status long-check: export STEP_SETTINGS = $(strip $(shell $(GO) env GOVERSION) DIST_ROCKSDB=$(DIST_ROCKSDB) \
	$(call settings,ROCKSDB SHORT SLOW_TESTS PKG RUN REPEATS FLAKE_TIME E2E SCENARIOS SEEDS FROM MODEL FUZZTIME MUTANTS MUTANT_SEEDS CHAOS_MUTANTS) \
	$(call settings,ROUNDS STORAGE_ROUNDS PAIRS PAIR_SEEDS INCREMENTS JOBS SSH_STORES BEFORE UPGRADES RACE BENCH_FLAGS))

release-check: ## The gate of a release: a short form of every long check; needs root and FUSE. Skips what has passed, unless FRESH=1.
long-check: ## The same steps at their full size, which take many hours. The workflows run them weekly.
# With MAKE in place of MAKE_COMMAND, `make -n` would run the script, which would record every step as passed.
release-check long-check: deps-runner dist build
	$(if $(findstring i,$(firstword -$(MAKEFLAGS))),$(error make -i would record failed steps as passed: run $@ without it))
	@scripts/run-steps $@ '$(RELEASE_STEPS)' $(MAKE_COMMAND) --no-print-directory --assume-old=dist --assume-old=build

release-status: ## Show which steps of release-check have a valid result, and how long each took.
	@scripts/run-steps release-check '$(RELEASE_STEPS)'

# These steps need more disk or time than GitHub's runners promise, or boot containers of their own.
LARGE_STEPS := mutants package-test years-test blackouts endurance

# Prints the steps in the form that .github/workflows/long.yml reads.
scheduled-steps:
	@echo 'hosted=["$(filter-out $(LARGE_STEPS),$(RELEASE_STEPS))"]' | sed 's/ /","/g'
	@echo 'large=$(LARGE_STEPS)'

version: ## Copy the version from internal/version/VERSION to the chart and the SDKs.
	scripts/version write

tag-check: ## Check that this commit has the tag of its version, that the changelog names it, and that Go can download it.
	scripts/version check-tag "$${TAG:-v$(VERSION)}"
	$(GO) test -count=1 -run TrackedFile ./internal/archtest

release: dist $(CYCLONEDX) $(HELM) ## Build all files of a release into dist/: those of dist, miructl for macOS, a bill of materials, and a chart that runs IMAGE.
	scripts/dist $(COMMIT) macos
	scripts/sbom $(CYCLONEDX)
	scripts/dist-chart $(HELM) '$(IMAGE_NAME)' "$$(scripts/version semver $(COMMIT))"
	@$(WRITE_CHECKSUMS)

release-image: ## Build IMAGE from the tarball in dist/, try it, and save it there; needs Docker 23.
	scripts/image '$(IMAGE_NAME)' $(VERSION) $(COMMIT) dist/miruvor-*-linux-$$(dpkg --print-architecture).tar.gz

publish: tag-check ## Push IMAGE, and upload dist/ to a draft release on GitHub; needs Docker and gh.
	scripts/publish '$(IMAGE_NAME)' $(VERSION)

##@ Measure
.PHONY: bench bench-diff counts microbench

bench: build $(if $(STUDY_FLAGS_$(STUDY)),$(ETCD)) ## Measure Miruvor beside its peers, or run STUDY: overview, targets, sweep, big, full, scan, scripts, redis, durability, capacity, transactions, collections, fairness, failover, moves, watch, etcd-api, etcd-large, etcd-tenants, recording or backup.
	PATH="$(TOOLS):$$PATH" bin/miruload $(STUDY) $(STUDY_FLAGS_$(STUDY)) $(BENCH_FLAGS)

counts: build ## Fail if a common call takes more allocations, messages or syncs than in the commit BEFORE (the last release).
	before=$$(scripts/build-commit $(BEFORE)) && bin/miruload counts --before "$$before" $(BENCH_FLAGS)

bench-diff: deps $(BENCHSTAT) ## Compare the Go benchmarks of PKG (./...) with the commit BASE (origin/main or main).
	@$(WITH_ROCKSDB) scripts/bench-diff $(BENCHSTAT) $(BASE) $(BENCH_COUNT) $(BENCH_TIME) '$(BENCH)' $(PKG)

microbench: deps ## Run the Go benchmarks of PKG (./...).
	$(WITH_ROCKSDB) $(GO) test -run '^$$' -bench . -benchmem $(PKG)

# A folder of tools/deps is a module that only pins the version of the tool it is named for.
# go names a binary after its import path, which for etcd would be "server".
$(TOOLS)/%: OUTPUT = $(TOOLS)/
$(ETCD): OUTPUT = $(ETCD)
$(TOOLS)/%: tools/deps/%/go.mod tools/deps/%/go.sum
	@echo "building $* (once)"
	@mkdir -p $(TOOLS)
	@$(GO) build -C tools/deps/$* -ldflags=-w -o $(OUTPUT) tool
	@touch $@

$(TOOLS)/helm: tools/lab/chart/go.mod tools/lab/chart/go.sum
	@echo "building helm (once)"
	@mkdir -p $(TOOLS)
	@$(GO) build -C tools/lab/chart -o $(TOOLS)/ tool
	@touch $@
