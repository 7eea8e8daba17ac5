# "make" lists the targets, and "make suite" the rows of lab/suites.mk. Upper-case words in their
# descriptions are variables:
#   make sim SEEDS=100

GO ?= go
# gRPC's debug pages, which Kvorum does not serve, keep the linker from removing unused methods.
TAGS ?= grpcnotrace
MKDOCS ?= mkdocs
# "make lint" vets the code. Many tests mostly wait, so more packages run than there are cores. The
# compiler and the linker would spend a fifth of their time on garbage collection.
TEST_FLAGS = -vet=off -p $$(($$(getconf _NPROCESSORS_ONLN) + 2)) \
	-toolexec='env GOGC=off GOMEMLIMIT=1500MiB'
# Debug information takes a fifth of the time to compile and link, and "go test" discards it.
GCFLAGS ?= -gcflags=all=-dwarf=false
test test-quick lint: export GOFLAGS := $(shell $(GO) env GOFLAGS) $(GCFLAGS)
test test-quick lint: export CGO_ENABLED ?= 0
# The packages whose tests run quickly with -short.
QUICK_PACKAGES = ./client/... ./replica/core ./replica/group ./replica/transport \
	./internal/util/... ./internal/raft/... ./internal/kv/... ./internal/cluster/... \
	./internal/telemetry/... ./internal/api/etcd ./internal/api/rest \
	./internal/lifecycle ./internal/feature/logical ./internal/node/... ./internal/ops/subtree
# The concurrent packages.
RACE_PACKAGES = ./replica/... ./client/... ./internal/member/... ./internal/api/... \
	./internal/kv/watch ./internal/kv/lease ./internal/kv/auth ./internal/util/budget \
	./internal/util/tlsconfig ./internal/telemetry/metrics ./internal/cli/leasecmd/elector \
	./internal/raft/leadertask ./internal/testutil/embedded \
	$(addprefix ./internal/feature/,autopilot backup migration witness)
LINT_MODULES = . lab lab/bench/hashicorp kubernetes kubernetes/chart tools examples/sqlite
PLATFORMS = linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
comma := ,
PLATFORM_LIST = $(subst $(comma), ,$(PLATFORMS))
IMAGE_PLATFORMS = $(or $(filter linux/%,$(PLATFORM_LIST)),$(error images require a Linux platform, such as PLATFORMS=linux/amd64))

BUILD = CGO_ENABLED=0 $(GO) build -tags "$(TAGS)" -o bin/ ./cmd/kvorum ./cmd/kvorumctl
BUILD_KUBERNETES = CGO_ENABLED=0 $(GO) build -C kubernetes -trimpath -o ../bin/ ./kvorum-elector ./kubectl-kvorum

# The arguments are the platforms, and the programs of kubernetes/ to build besides those of cmd/.
define CROSS_COMPILE
@for p in $(1); do export CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/}; name=$$GOOS-$$GOARCH; \
  [ $$GOOS = windows ] && name=$$name.exe; \
  for program in kvorum kvorumctl; do echo "dist/$$program-$$name"; \
    $(GO) build -tags "$(TAGS)" -trimpath -buildvcs=auto -o dist/$$program-$$name ./cmd/$$program || exit 1; done; \
  for program in $(2); do echo "dist/$$program-$$name"; \
    $(GO) build -C kubernetes -trimpath -buildvcs=auto -o ../dist/$$program-$$name ./$$program || exit 1; done; done
endef

define SHELL_IMAGES
for p in $(IMAGE_PLATFORMS); do tools/debian-root.sh shell dist/shell-linux-$${p#*/} $${p#*/} && \
  CGO_ENABLED=0 GOOS=linux GOARCH=$${p#*/} $(GO) build -C lab/harness/programs/etcd -trimpath -buildvcs=false \
    -o $(CURDIR)/dist/etcd-linux-$${p#*/} go.etcd.io/etcd/server/v3 || exit 1; done
cd tools && $(GO) run ./images -platforms "$(IMAGE_PLATFORMS)" -only all
endef

include lab/suites.mk

.DEFAULT_GOAL := help
.PHONY: $(shell awk -F : '/^[a-z-]+:/ { print $$1 }' Makefile)

help: ## list these targets
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' Makefile

##@ Build and run

build: ## build bin/kvorum and bin/kvorumctl
	$(BUILD)

build-kubernetes: ## build the leader elector bin/kvorum-elector and the plugin bin/kubectl-kvorum
	$(BUILD_KUBERNETES)

up: ## start a local three-member cluster
	$(GO) run ./cmd/kvorum up

clean: ## remove bin/ and dist/
	rm -rf bin dist

generate: ## regenerate the references in docs/, testdata/deps and the Kubernetes manifest
	$(GO) test ./internal/testutil/repolint -run TestDependencyLists -count=1 -args -write-docs
	$(GO) test ./internal/cli -run TestKvorumctlIsASubset -count=1 -args -write-docs
	$(GO) test ./cmd/kvorum -run TestCommandsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/node/config -run TestFlagsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/telemetry/metrics -run TestMetricsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/cluster/health -run TestFindingsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/util/level -run TestLevelsAreDocumented -count=1 -args -write-docs
	cd kubernetes/chart && $(GO) test -count=1 -run TestManifest . -args -write

docs-site: ## build the manual with search in dist/site; needs tools/site/requirements.txt
	@command -v $(MKDOCS) >/dev/null || \
	  { echo 'MkDocs is missing: run "pip install -r tools/site/requirements.txt"' >&2; exit 1; }
	PYTHONDONTWRITEBYTECODE=1 $(MKDOCS) build --config-file tools/site/mkdocs.yml

##@ Check

lint: ## run gofmt, go vet and staticcheck
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "run gofmt -w" $$out; exit 1; }
	cd tools && $(GO) build -o ../bin/staticcheck honnef.co/go/tools/cmd/staticcheck
	for m in $(LINT_MODULES); do ([ $$m != examples/sqlite ] || export CGO_ENABLED=1; \
	  cd $$m && $(GO) vet ./... && $(CURDIR)/bin/staticcheck ./...) || exit 1; done

test-quick: ## run the fast unit tests (under a minute with warm caches)
	$(GO) test $(TEST_FLAGS) -short $(QUICK_PACKAGES)

test: ## run the unit and integration tests of the main module
	$(GO) test $(TEST_FLAGS) $(ARGS) ./...

race: ## run the concurrent packages under the race detector
	KVORUM_TEST_E2E=1 $(GO) test -race -short -timeout 20m $(RACE_PACKAGES)
	$(GO) test -race -short -run Concurrent ./internal/kv/mvcc

sim: ## run SEEDS (2000) seeds of the deterministic simulator, starting with SEED (1)
	$(GO) run -C lab ./cmd/kvorum-lab sim --seed $(or $(SEED),1) --count $(or $(SEEDS),2000)

suite: ## run the suites NAME, separated by commas; without NAME, list all suites
	$(if $(and $(NAME),$(if $(UNKNOWN_SUITES),,known)),$(RUN_SUITES),@$(LIST_SUITES))
	$(if $(UNKNOWN_SUITES),@echo 'unknown suite $(UNKNOWN_SUITES): set NAME to one of the above' >&2; exit 2)

bench: ## run a short comparison with etcd
	cd lab/bench && $(GO) run . production --quick --only puts1,puts1000,ranges1000

ci: ## run everything that CI runs
	.ci/run

##@ Release

qualify: ## run the long suites on this commit and record the results; resumes; ARGS=-help for more
	cd tools && $(GO) run ./qualify -C .. $(value ARGS)

RELEASE_TEST = CGO_ENABLED=0 $(GO) test -tags "$(TAGS)" -trimpath -vet=off -count=1 ./cmd/kvorum
NATIVE_ARCH = $(shell $(GO) env GOARCH)
packages: ## build .deb, .rpm and archives for PLATFORMS (all) into dist/packages/
	$(call CROSS_COMPILE,$(PLATFORM_LIST),kvorum-elector kubectl-kvorum)
	rm -rf dist/man dist/completions dist/packages
	$(RELEASE_TEST) -run TestWriteManual -args -write-manual=$(CURDIR)/dist
	cd tools && $(GO) run ./packages -platforms "$(PLATFORM_LIST)"
# The test runs the packaged binary, so it needs a package for this machine.
	$(if $(filter linux/$(NATIVE_ARCH),$(PLATFORM_LIST)),$(RELEASE_TEST) -run TestDebianPackage \
	  -args -debian-package=$$(echo $(CURDIR)/dist/packages/*_$(NATIVE_ARCH).deb))

images: ## build OCI images for PLATFORMS into dist/images/; ALL=1 adds those with a shell
	$(call CROSS_COMPILE,$(IMAGE_PLATFORMS),kvorum-elector)
	for p in $(IMAGE_PLATFORMS); do for tool in etcdctl=./etcdctl etcdutl=go.etcd.io/etcd/etcdutl/v3; do \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$${p#*/} $(GO) build -C lab/harness/programs/etcd -trimpath -buildvcs=false \
	    -o $(CURDIR)/dist/$${tool%=*}-linux-$${p#*/} $${tool#*=} || exit 1; done; done
	rm -rf dist/images
	cd tools && $(GO) run ./images -platforms "$(IMAGE_PLATFORMS)"
	$(if $(ALL),$(SHELL_IMAGES))

release: build ## record the API and data fixtures of release NAME
	@test -n "$(NAME)" || { echo "usage: make release NAME=v1.2.3"; exit 1; }
	@bin/kvorum version | grep -qF "kvorum $(NAME:v%=%) " || { echo "$$(bin/kvorum version): change Version in internal/util/buildinfo first"; exit 1; }
	$(GO) build -C lab/harness/programs/etcd -o $(CURDIR)/bin/etcd-3.7 go.etcd.io/etcd/server/v3
	$(GO) test ./cmd/kvorum -run TestWriteRelease -count=1 -args -write-release=$(NAME) -release-binary=$(CURDIR)/bin/kvorum -release-etcd=$(CURDIR)/bin/etcd-3.7
	$(GO) test ./host -run TestWriteRelease -count=1 -args -write-release=$(NAME)
	cd tools && $(GO) run ./goapi -write ../testdata/releases/$(NAME)/api.txt
	find testdata/releases \( -name api.txt -o -name surface.txt \) ! -path '*/$(NAME)/*' -delete

publish: ## push the images and the chart to REGISTRY, and collect dist/release/
	tools/publish.sh "$(REGISTRY)"
