# "make" lists the everyday targets, and "make help-all" lists all of them. Upper-case words in
# their descriptions are variables:
#   make sim SEEDS=100

GO ?= go
# gRPC's debug pages, which Kvorum does not serve, keep the linker from removing unused methods.
TAGS ?= grpcnotrace
MKDOCS ?= mkdocs
VULNCHECK ?= $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0
SEEDS ?= 2000
CYCLES ?= 200
KILLS ?= 100
CUTS ?= 0s,3s,4s,12s
# The latest release, as it is named in testdata/releases.
PREVIOUS = 0.7.0
# "make lint" vets the code. Many tests mostly wait, so more packages run than there are cores. The
# compiler and the linker would spend a fifth of their time on garbage collection.
TEST_FLAGS = -vet=off -p $$(($$(getconf _NPROCESSORS_ONLN) + 2)) \
	-toolexec='env GOGC=off GOMEMLIMIT=1500MiB'
# The packages whose tests run quickly with -short.
QUICK_PACKAGES = ./client/... ./replica/core ./replica/group ./replica/transport \
	./internal/util/... ./internal/raft/... ./internal/kv/... ./internal/cluster/... \
	./internal/telemetry/... ./internal/api/etcd ./internal/api/rest \
	./internal/lifecycle ./internal/feature/logical ./internal/node/... ./internal/ops/subtree
# The packages and, in the larger ones, the tests in which most goroutines share state.
RACE_QUICK_PACKAGES = ./replica ./replica/transport ./client ./client/session ./internal/kv/watch \
	./internal/api/grpcserver ./internal/member/admission ./internal/util/budget
# These tests of bulk data and of limits take most of that time, so only "make race" has them.
RACE_SLOW_TESTS = RespectsInflightBytes|BrokenStreamResumes|SurvivesRandomBreaks|HostileFrames|RapidReset
RACE_SAMPLED_PACKAGES = . ./replica/raftlog ./replica/archive ./internal/member ./internal/api/etcd
RACE_SAMPLED_TESTS = ThreeMembers|Concurrent|ReadersDuring|ReadWhile|OneWriter|Watch|KeepAlive|InFlight|UnderAWrite|Begin|Abandon|Forwards|OneRevision|ReplaceOverServers|FencingToken|CheckedAfterWaiting|LateCleanup|CleanupNeeds|CancellationKeeps
# The concurrent packages.
RACE_PACKAGES = . ./replica/... ./client/... ./internal/member/... ./internal/api/... \
	./internal/kv/watch ./internal/kv/lease ./internal/kv/auth ./internal/util/budget \
	./internal/util/tlsconfig ./internal/telemetry/metrics ./internal/cli/leasecmd/elector \
	./internal/raft/leadertask
# The packages whose tests run under qemu-user.
ARM64_PACKAGES = $(QUICK_PACKAGES) ./replica/raftlog ./internal/storage/...
# The packages that decide safety, for "make mutation".
SAFETY_PACKAGES = ./replica/core ./internal/raft/driver ./replica/raftlog ./internal/kv/lease \
	./internal/member/lessor ./internal/kv/auth ./internal/raft/history ./internal/raft/quorum \
	./internal/lifecycle ./internal/feature/logical ./internal/storage/restore \
	$(addprefix ./internal/member/,health admission integrity access)
# The files that decide which data survives, for "make mutation-decisions".
DECISION_FILES = internal/lifecycle/decide.go $(addprefix internal/recovery/,choice.go order.go quorum.go) \
	$(addprefix internal/feature/logical/,activate.go divergence.go merge.go removal.go retention.go step.go \
	  succession.go survivor.go) internal/storage/datadir/pairing.go
LINT_MODULES = . test bench bench/hashicorp kubernetes kubernetes/chart tools examples/sqlite
# The cache directory of the Kubernetes binaries.
KUBE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kvorum/kube-1.37.3
PLATFORMS = linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
comma := ,
PLATFORM_LIST = $(subst $(comma), ,$(PLATFORMS))
IMAGE_PLATFORMS = $(or $(filter linux/%,$(PLATFORM_LIST)),$(error images require a Linux platform, such as PLATFORMS=linux/amd64))

.DEFAULT_GOAL := help
# All targets except the paths are phony.
.PHONY: $(shell awk -F : '/^[a-z0-9-]+:/ { print $$1 }' Makefile)

##@ Build and run

EVERYDAY = build up test-quick test test-e2e lint docs sim sim-machines drills bench-quick ci help-all

help: ## list the everyday targets
	@for target in $(EVERYDAY); do awk -F ':.*## ' -v target=$$target \
	  '$$1 == target { printf "  %-14s %s\n", $$1, $$2 }' Makefile; done

help-all: ## list all targets, including the long suites and the release steps
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build bin/kvorum
	CGO_ENABLED=0 $(GO) build -tags "$(TAGS)" -o bin/kvorum ./cmd/kvorum

build-elector: ## build bin/kvorum-elector, the leader elector for Kubernetes
	cd kubernetes && CGO_ENABLED=0 $(GO) build -trimpath -o ../bin/kvorum-elector ./kvorum-elector

build-all: ## cross-compile both programs for PLATFORMS (all) into dist/
	@for p in $(PLATFORM_LIST); do export CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/}; name=$$GOOS-$$GOARCH; \
	  [ $$GOOS = windows ] && name=$$name.exe; echo "dist/kvorum-$$name dist/kvorum-elector-$$name"; \
	  $(GO) build -tags "$(TAGS)" -trimpath -buildvcs=auto -o dist/kvorum-$$name ./cmd/kvorum && \
	  $(GO) build -C kubernetes -trimpath -buildvcs=auto -o ../dist/kvorum-elector-$$name ./kvorum-elector || exit 1; done

up: ## start a local three-member cluster
	$(GO) run ./cmd/kvorum up

clean: ## remove bin/ and dist/
	rm -rf bin dist

##@ Generate and release

docs: ## regenerate the references in docs/ and the lists in testdata/deps
	$(GO) test ./internal/testutil/repolint -run TestDependencyLists -count=1 -args -write-docs
	$(GO) test ./cmd/kvorum -run TestCommandsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/node/config -run TestFlagsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/telemetry/metrics -run TestMetricsAreDocumented -count=1 -args -write-docs
	$(GO) test ./internal/member/health -run TestFindingsAreDocumented -count=1 -args -write-docs

docs-site: ## build the manual with search in dist/site; needs tools/site/requirements.txt
	@command -v $(MKDOCS) >/dev/null || \
	  { echo 'MkDocs is missing: run "pip install -r tools/site/requirements.txt"' >&2; exit 1; }
	PYTHONDONTWRITEBYTECODE=1 $(MKDOCS) build --config-file tools/site/mkdocs.yml

manifest: ## regenerate deploy/kubernetes/kvorum.yaml from the Helm chart
	cd kubernetes/chart && $(GO) test -count=1 -run TestManifest . -args -write

packages: RELEASE_TEST = CGO_ENABLED=0 $(GO) test -tags "$(TAGS)" -trimpath -vet=off -count=1 ./cmd/kvorum
packages: NATIVE_ARCH = $(shell $(GO) env GOARCH)
packages: build-all ## build .deb, .rpm and archives for PLATFORMS (all) into dist/packages/
	rm -rf dist/man dist/completions dist/packages
	$(RELEASE_TEST) -run TestWriteManual -args -write-manual=$(CURDIR)/dist
	cd tools && $(GO) run ./packages -platforms "$(PLATFORM_LIST)"
# The test runs the packaged binary, so it needs a package for this machine.
	$(if $(filter linux/$(NATIVE_ARCH),$(PLATFORM_LIST)),$(RELEASE_TEST) -run TestDebianPackage \
	  -args -debian-package=$$(echo $(CURDIR)/dist/packages/*_$(NATIVE_ARCH).deb))

images: ## build OCI image archives for the Linux PLATFORMS into dist/images/
	$(MAKE) build-all PLATFORMS="$(IMAGE_PLATFORMS)"
	for p in $(IMAGE_PLATFORMS); do for tool in etcdctl=./etcdctl etcdutl=go.etcd.io/etcd/etcdutl/v3; do \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$${p#*/} $(GO) build -C test/harness/programs/etcd -trimpath -buildvcs=false \
	    -o $(CURDIR)/dist/$${tool%=*}-linux-$${p#*/} $${tool#*=} || exit 1; done; done
	rm -rf dist/images
	cd tools && $(GO) run ./images -platforms "$(IMAGE_PLATFORMS)"

images-all: images ## add the images with a shell, such as the one for Bitnami's charts; needs mmdebstrap
	for p in $(IMAGE_PLATFORMS); do tools/debian-root.sh shell dist/shell-linux-$${p#*/} $${p#*/} && \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$${p#*/} $(GO) build -C test/harness/programs/etcd -trimpath -buildvcs=false \
	    -o $(CURDIR)/dist/etcd-linux-$${p#*/} go.etcd.io/etcd/server/v3 || exit 1; done
	cd tools && $(GO) run ./images -platforms "$(IMAGE_PLATFORMS)" -only all

publish: ## push the images and the chart to REGISTRY, and collect dist/release/
	tools/publish.sh "$(REGISTRY)"

rehearse: ## run the release workflow against a local registry; TESTS replaces its tests; needs root
	cd tools && $(GO) run ./rehearse -tests "$(TESTS)"

bin/crane:
	CGO_ENABLED=0 GOBIN=$(CURDIR)/bin $(GO) install github.com/google/go-containerregistry/cmd/crane@v0.22.1

bin/cyclonedx-gomod:
	CGO_ENABLED=0 GOBIN=$(CURDIR)/bin $(GO) install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

release: build ## record the API and data fixtures of release NAME
	@test -n "$(NAME)" || { echo "usage: make release NAME=v1.2.3"; exit 1; }
	@bin/kvorum version | grep -qF "kvorum $(NAME:v%=%) " || { echo "$$(bin/kvorum version): change Version in internal/node/config.go first"; exit 1; }
	$(GO) build -C test/harness/programs/etcd -o $(CURDIR)/bin/etcd-3.7 go.etcd.io/etcd/server/v3
	$(GO) test ./cmd/kvorum -run TestWriteRelease -count=1 -args -write-release=$(NAME) -release-binary=$(CURDIR)/bin/kvorum -release-etcd=$(CURDIR)/bin/etcd-3.7
	$(GO) test ./host -run TestWriteRelease -count=1 -args -write-release=$(NAME)
	cd tools && $(GO) run ./goapi -write ../testdata/releases/$(NAME)/api.txt
	find testdata/releases \( -name api.txt -o -name surface.txt \) ! -path '*/$(NAME)/*' -delete

##@ Everyday checks

test-quick: ## run the fast unit tests (under a minute with warm caches)
	$(GO) test $(TEST_FLAGS) -short $(QUICK_PACKAGES)

test: ## run the unit and integration tests of the main module
	$(GO) test $(TEST_FLAGS) $(ARGS) ./...

test-e2e: ## add the end-to-end tests of the main module, as CI does
	KVORUM_TEST_E2E=1 $(GO) test $(TEST_FLAGS) ./...

test-full: ## add the slowest tests of the main module, and more seeds and rounds
	KVORUM_TEST_FULL=1 $(GO) test -vet=off -timeout 30m ./...

lint: ## run gofmt, go vet and staticcheck
	@out=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$out" || { echo "run gofmt -w" $$out; exit 1; }
	cd tools && $(GO) build -o ../bin/staticcheck honnef.co/go/tools/cmd/staticcheck
	for m in $(LINT_MODULES); do ([ $$m != examples/sqlite ] || export CGO_ENABLED=1; \
	  cd $$m && $(GO) vet ./... && $(CURDIR)/bin/staticcheck ./...) || exit 1; done

lint-scripts: ## run ShellCheck on every *.sh file and every file with a shell shebang
	@command -v shellcheck >/dev/null || \
	  { echo 'ShellCheck is missing: run "apt install shellcheck"' >&2; exit 1; }
	shellcheck $$({ git ls-files '*.sh'; \
	  git grep -InE '^#!.*[/ ](ba|da)?sh( |$$)' | sed -n 's/^\([^:]*\):1:.*/\1/p'; } | sort -u)

race-quick: ## run the most concurrent tests under the race detector
	$(GO) test -race -short -skip '$(RACE_SLOW_TESTS)' $(RACE_QUICK_PACKAGES)
	$(GO) test -race -short -run '$(RACE_SAMPLED_TESTS)' $(RACE_SAMPLED_PACKAGES)

race: ## run the concurrent packages under the race detector
	KVORUM_TEST_E2E=1 $(GO) test -race -short -timeout 20m $(RACE_PACKAGES)

api: ## check that the Go API is compatible with the latest release
	cd tools && $(GO) test ./goapi && $(GO) run ./goapi ../testdata/releases/*/api.txt

ci: ## run everything that CI runs
	.ci/run

ci-full: ## run CI's suites for longer, and add the slowest ones
	.ci/run --full

##@ Longer checks

qualify: ## run the long suites on this commit and record the results; resumes; ARGS=-help for more
	cd tools && $(GO) run ./qualify -C .. $(value ARGS)

sim: ## run SEEDS (2000) seeds of the deterministic simulator, starting with SEED (1)
	$(GO) run ./cmd/kvorum sim --seed $(or $(SEED),1) --count $(SEEDS)

test-sim: ## run the simulator's tests with all mutants and SEEDS (2000) seeds
	KVORUM_TEST_FULL=1 $(GO) test ./internal/verify/sim -count=1 -timeout 0 $(ARGS) -args -sim.count=$(SEEDS)

sim-upstream: ## plant the bugs of etcd and hashicorp/raft, and time the search for each; BUGS is a regexp
	$(GO) test -C internal/verify/sim -count=1 -timeout 0 -run 'TestUpstreamBugs$$/($(BUGS))' -sim.upstream=10000

sim-mistakes: ## run SEEDS (2000) simulated sequences of operators' mistakes
	$(GO) run ./cmd/kvorum sim --mistakes --seed $(or $(SEED),1) --count $(SEEDS)

build-sim-machines:
	cd test && overlay=$$($(GO) run ./harness/simos/overlay .build/overlay) && \
	  CGO_ENABLED=0 $(GO) test -c -vet=off -tags simos -overlay "$$overlay" $(BUILD_FLAGS) \
	  -o .build/ ./harness/simos ./procedures/drills ./procedures/operator

sim-machines: SEEDS = $(if $(STORY),1,100)
sim-machines: build-sim-machines ## run SEEDS (100) drills and mistakes from SEED (1), or a STORY, on simulated machines
	test/.build/simos.test
	@for suite in drills operator; do test/.build/$$suite.test -test.run=TestSimulated \
	  -sim.seed=$(or $(SEED),1) -sim.seeds=$(SEEDS) -sim.story='$(STORY)' $(ARGS) || status=1; \
	done; exit $${status:-0}

sim-sweep: build-sim-machines ## fail each storage call of the drills and of host, or only the SITES that match
	@for suite in drills operator; do test/.build/$$suite.test -test.run=TestSimulated \
	  -sim.sweep='$(or $(SITES),.)' -sim.story='$(STORY)' $(SAMPLE) $(ARGS) || status=1; \
	done; exit $${status:-0}

sim-sweep-quick: SAMPLE = -sim.sample=8 -sim.match='^(1.0: rolling-restart|host-on-disk 1: stop)'
sim-sweep-quick: sim-sweep ## make a few runs of sim-sweep

CUTOVER_TESTS = MigrationWithFaults|LeaderLoss|Cutover|LastEtcd|LastReplacement|HoldByOne|HoldOfAMember|NativeProtocol|MinorityStays
sim-migration: ## run SEEDS (2000) seeds of the simulation of a rolling migration from etcd
	$(GO) test ./internal/feature/migration -timeout 0 -v -run '$(CUTOVER_TESTS)' -seeds $(SEEDS)

explore: ## search all executions of the Raft core, up to STEPS (1500000) steps a search; then mutants
	$(GO) test ./internal/verify/explore -count=1 -timeout 0 -v -args \
	  -explore.steps=$(or $(STEPS),1500000) -explore.mutants

explore-quick: ## check that the search finds the faults of earlier releases
	$(GO) test ./internal/verify/explore -count=1 -run 'TestMutants/(stored-log|after-repair)' -args \
	  -explore.mutants

model: ## check the witness protocol exhaustively with Spin (100 CPU-seconds)
	internal/verify/model/check.sh

model-quick: ## check the smallest model, and that each trap has a counterexample
	internal/verify/model/check.sh quick

test-arm64: ## test the arm64 build under qemu-user; compare ARM64_SEEDS (5) seeds with amd64
	$(MAKE) images PLATFORMS="linux/amd64 linux/arm64"
	GO="$(GO)" TAGS="$(TAGS)" tools/check-arm64.sh $(ARM64_PACKAGES)

race-all: ## run all tests under the race detector
	KVORUM_TEST_FULL=1 $(GO) test -race -short -timeout 120m ./...

fuzz: ## fuzz the targets that match FUZZ for FUZZTIME (20s) each, with WORKERS; SHARD=2/4 is a part
	GO="$(GO)" tools/fuzz.sh

mutants: ## inject bugs into the source and check that tests catch them
	cd tools && $(GO) run ./mutants -C ..

mutation: ## test Gremlins' mutants of PACKAGES, also with the tests of WITH, for BUDGET (1s) each
	cd tools && $(GO) run ./mutation -C .. -budget $(or $(BUDGET),1s) -with "$(WITH)" \
	  $(MUTATION_FLAGS) $(or $(PACKAGES),$(SAFETY_PACKAGES))

mutation-decisions: ## test the mutants of the decisions about data against their tables of cases
	cd tools && $(GO) run ./mutation -C .. -conditions -require 90 -run '\.TestDecision' \
	  $(MUTATION_FLAGS) $(DECISION_FILES)

vulncheck: ## check the dependencies for known vulnerabilities
	$(VULNCHECK) ./...

newest-dependencies: ## build the public packages with the newest dependencies, and run VULNCHECK
	GO="$(GO)" VULNCHECK="$(VULNCHECK)" tools/check-newest-dependencies.sh

##@ Compatibility

test-differential: ## compare responses with a real etcd
	cd test && $(GO) test -count=1 ./etcd/differential

test-differential-logical: ## compare the responses of a logical cluster with a real etcd, except member changes
	cd test && $(GO) test -count=1 -timeout 30m \
	  -skip 'TestMemberChanges|TestEtcdctl/changes|TestEtcdctl/downgrade' ./etcd/differential -args -subject=logical

test-etcd-e2e: ## run etcd's end-to-end tests against Kvorum (up to an hour)
	cd test && $(GO) run ./etcd/etcdsuite

test-robustness: ## run etcd's robustness tests RUNS times (each scenario once) from SEED
	cd test && $(GO) test -count=1 -timeout 180m -v ./etcd/robustness -run TestRobustness -args \
	  -runs=$(or $(RUNS),0) -seed=$(or $(SEED),1) -previous=$(PREVIOUS)

test-robustness-mutants: ## check that the robustness tests fail on builds with bugs; needs root
	cd test && $(GO) test -count=1 -timeout 60m -v ./etcd/robustness -run TestMutantsFail -args -mutants

test-migrations: ## compare MIGRATIONS (500) migrations with what etcd recovers
	cd test && $(GO) test -count=1 -timeout 120m -v ./etcd/takeover -run Differential -args -seed=$(or $(SEED),1) -migrations=$(or $(MIGRATIONS),500)

test-rolling: ## replace etcd one member at a time, and roll back, in every setup
	cd test && $(GO) test -count=1 -timeout 120m -parallel $(or $(PARALLEL),3) -v ./etcd/rolling -skip TestMigrations -args -all -bounds

test-stacks: ## compare with etcd under Go, Python and Node clients and three proxies; STACKS is a regexp
	cd test/etcd/stacks/testdata && npm install --no-audit --no-fund --no-package-lock --ignore-scripts
	cd test && $(GO) test -count=1 -timeout 30m -v ./etcd/stacks -args \
	  -stacks='$(or $(STACKS),.)' -python=$(or $(PYTHON),python3)

test-applications: ## compare with etcd under Patroni, Vault and other programs; PROGRAMS, FAULTS and SETUPS are regexps
	cd test && $(GO) test -count=1 -timeout 45m -parallel 2 -v ./etcd/applications -args \
	  -applications='$(or $(PROGRAMS),.)' -faults='$(FAULTS)' -setups='$(SETUPS)' $(ARGS)

test-patroni: ## migrate from etcd and roll back under Debian's Patroni and PostgreSQL
	cd test && $(GO) test -count=1 -timeout 30m -v ./etcd/rolling -run TestPatroni -args -patroni

test-upgrade: ## upgrade from each release and roll back under load; ARGS=-short from only the last
	cd test && $(GO) test -count=1 -timeout 30m -v ./procedures/upgrade $(ARGS)

test-upgrade-host: ## run the released programs on their releases, and upgrade host groups from each
	cd test && $(GO) test -count=1 -timeout 30m -v ./procedures/upgrade -run TestHost -args -host

test-installers: ## replay installers on the images; KUBEADM=DIR also runs DIR/kubeadm
	cd test && $(GO) test -count=1 -v ./deployments/installers -args -kubeadm=$(abspath $(KUBEADM))

test-deploy: test-deploy-systemd test-deploy-shell test-deploy-compose $(if $(KUBEADM),test-deploy-kubeadm) ## run the next three, and with KUBEADM=DIR the fourth

test-deploy-%: PLATFORMS = linux/amd64

test-deploy-shell: images-all ## replay Bitnami's charts, k0smotron and HyperShift on the images with a shell
	cd test && $(GO) test -count=1 -v ./deployments/installers -run 'TestBitnami|TestInitScripts' -args -images=$(CURDIR)/dist/images

test-deploy-systemd: packages ## install the package, or upgrade OLD_DEB, under systemd-nspawn; needs root
	test/deployments/hosts/run.sh systemd dist $(OLD_DEB)
	test/deployments/hosts/run.sh init dist

test-deploy-compose: images-all ## run the compose files under Docker in a QEMU guest; needs root
	CGO_ENABLED=0 $(GO) build -tags "$(TAGS)" -trimpath -o dist/examples/ ./examples/colour ./examples/raftdemo/kvstore ./examples/raftdemo/client
	test/deployments/hosts/run.sh compose dist

test-deploy-kubeadm: images bin/helm ## run kubeadm, a kubelet and the chart in that guest, from KUBEADM=DIR
	PATH="$(CURDIR)/bin:$$PATH" test/deployments/hosts/run.sh kubeadm dist $(KUBEADM)

test-autopilot: ## damage a member's files ROUNDS (50) times under load, and overwrite keys for a minute
	cd test && $(GO) test -count=1 -timeout 60m -v ./procedures/autopilot -args -rounds=$(or $(ROUNDS),50) -seed=$(or $(SEED),1) -overwrite=$(or $(OVERWRITE),1m)

test-corruption: ## corrupt databases in TRIALS (1000) clusters, and run the storage model test
	$(GO) test ./internal/member -count=1 -timeout 0 -parallel 16 -run TestCorruptionTrials -corruption-trials $(or $(TRIALS),1000)
	$(GO) test ./internal/kv/store -count=1 -timeout 0 -run TestProductionStorage -storage-seeds 32

test-restore-tenants: ## restore a secured root with TENANTS (50) logical clusters from its archive
	cd test/procedures/drills && $(GO) test -v -timeout 30m -run TestRestoreManyTenants -tenants=$(or $(TENANTS),50)

test-http2: ## run the h2spec conformance tests against the gRPC server
	cd tools && $(GO) build -o ../bin/h2spec github.com/summerwind/h2spec/cmd/h2spec
	$(GO) test . ./internal/api/grpcserver -run TestH2spec -count=1 -v -args -h2spec=$(CURDIR)/bin/h2spec

##@ Kubernetes

test-chart: ## validate the Helm chart against Kubernetes' types and our flags
	cd kubernetes/chart && $(GO) test -count=1 .

test-pods: ## run the manifest's pods as processes; scale, upgrade and restore
	$(GO) test ./deploy -run TestPods -count=1 -v -args -pods

test-kube-storage: ## run the Kubernetes API server's storage tests against Kvorum
	CGO_ENABLED=0 $(GO) build -o bin/kvorum ./cmd/kvorum
	cd test/etcd/kube && KVORUM_BIN=$(CURDIR)/bin/kvorum $(GO) test -vet=off -count=1 -timeout 20m -v k8s.io/apiserver/pkg/storage/etcd3

test-kube-cluster: build build-elector bin/helm $(KUBE) ## run the manifests on a real control plane backed by Kvorum
	CGO_ENABLED=0 $(GO) build -o bin/leaderpage ./examples/leaderpage
	cd kubernetes && CGO_ENABLED=0 $(GO) test ./cluster -run '$(or $(RUN),.)' -count=1 -timeout 60m -v -args \
	  -programs=$(KUBE) -bin=$(CURDIR)/bin -rounds=$(or $(ROUNDS),2)

test-kube-migration: build $(KUBE) ## migrate from etcd under a real API server
	cd test/harness/programs/etcd36 && CGO_ENABLED=0 $(GO) build -o $(CURDIR)/bin/etcd-3.6 go.etcd.io/etcd/server/v3
	cd kubernetes && $(GO) test ./cluster -run TestRollingMigration -count=1 -v -args \
	  -programs=$(KUBE) -bin=$(CURDIR)/bin -etcd=$(CURDIR)/bin/etcd-3.6

test-kube-quota: build $(KUBE) ## fill the quota of a custom resource, and delete with kubectl
	cd kubernetes && $(GO) test ./cluster -run TestFullQuota -count=1 -v -args \
	  -programs=$(KUBE) -bin=$(CURDIR)/bin

test-floods: ## check the Kubernetes shares under 1,000 generated floods
	$(GO) test ./internal/feature/shares -count=1 -timeout 60m -v -run TestGenerated -floods=1000

test-flood-demonstration: build $(KUBE) ## fill Kvorum and etcd with one resource, as in the README
	CGO_ENABLED=0 $(GO) build -C test/harness/programs/etcd -o $(CURDIR)/bin/etcd-3.7 go.etcd.io/etcd/server/v3
	python3 examples/flood/flood.py $(KUBE)/kube-apiserver bin/etcd-3.7 >bin/flood-etcd
	python3 examples/flood/flood.py $(KUBE)/kube-apiserver bin/kvorum etcd --kubernetes-shares >bin/flood-kvorum
	@for store in etcd kvorum; do sed "s/^/$$store: /" bin/flood-$$store; done

test-tenants: $(KUBE) ## take TENANTS (100) logical clusters through an upgrade, new disks and a lost machine
	cd test && $(GO) test ./procedures/tenants -run TestFleet -count=1 -timeout 60m -v -args \
	  -tenants=$(or $(TENANTS),100) -kube-apiserver=$(KUBE)/kube-apiserver

test-kube-logical: build $(KUBE) ## run two API servers on logical clusters, and move one under load
	cd kubernetes && $(GO) test ./cluster -run TestLogicalClusters -count=1 -v -args \
	  -programs=$(KUBE) -bin=$(CURDIR)/bin

soak: build $(KUBE) ## run API servers and hammer with a fault every minute for DURATION (2h)
	cd kubernetes && $(GO) test ./cluster -run 'TestSoak$$' -count=1 -timeout 0 -v -args \
	  -programs=$(KUBE) -bin=$(CURDIR)/bin -soak=$(or $(DURATION),2h)

bin/helm: kubernetes/chart/go.mod
	cd kubernetes/chart && CGO_ENABLED=0 $(GO) build -o $(CURDIR)/$@ helm.sh/helm/v4/cmd/helm

$(KUBE): # the API server does not start without a version
	cd test/harness/programs/kube && CGO_ENABLED=0 $(GO) build -o $@.new/ -trimpath -ldflags "-s -w \
	  -X k8s.io/component-base/version.gitVersion=v$(subst kube-,,$(notdir $@)) -X k8s.io/component-base/version.gitMajor=1 \
	  -X k8s.io/component-base/version.gitMinor=37" tool && mv $@.new $@

##@ Web console (needs npm and Chromium)

test-console: build ## run eslint, tsc and all browser tests
	cd test/console && npm ci --no-audit --no-fund && npm run lint && KVORUM_BIN=$(CURDIR)/bin/kvorum npm test

test-console-quick: ## run the linters and all but the slowest browser tests (after npm ci)
	$(GO) build -o bin/kvorum ./cmd/kvorum
	cd test/console && npm run lint && KVORUM_BIN=$(CURDIR)/bin/kvorum npm run quick

test-console-large: build ## test with KEYS (1000000) keys and 5,000 changes a second
	cd test/console && npm ci --no-audit --no-fund && KVORUM_BIN=$(CURDIR)/bin/kvorum npm run large

test-console-soak: build ## measure the memory use of a page left open for MINUTES (60)
	cd test/console && npm ci --no-audit --no-fund && KVORUM_BIN=$(CURDIR)/bin/kvorum MINUTES=$(or $(MINUTES),60) node hour.js

##@ Fault injection

drills: ## run the manual's procedures on every kind of installation; CELLS is a regexp
	cd test/procedures/drills && $(GO) test -timeout 120m $(ARGS) -cells='$(value CELLS)' -workers=$(or $(PARALLEL),8)

fault-kill: ## kill members during writes, CYCLES (200) times
	cd test && $(GO) test -count=1 -timeout 120m -run TestKillCycles -v ./faults/fault -args -cycles=$(CYCLES)

fault-leader: ## kill the leader KILLS (100) times and compare failover with etcd
	cd test && $(GO) test -count=1 -timeout 60m -run 'TestLeaderKills|TestFailover' -v ./faults/fault -args -kills=$(KILLS) -bounds
	cd bench && $(GO) run . production --only failover

fault-network: ## partition members for CUTS (0s,3s,4s,12s); needs root
	cd test && $(GO) test -count=1 -timeout 60m -run 'TestPartition|TestBadNetwork' -v ./faults/fault -args -cuts=$(CUTS) -bounds

fault-congestion: ## hold 20,000 leases and count retried bytes on slow links and disks; needs root
	cd test && $(GO) test -count=1 -timeout 30m -run 'TestManyLeases|TestRetries' -v ./faults/fault -args -heavy
fault-memory: ## fill the memory budget in several ways, kill the members and restart them
	cd test && $(GO) test -count=1 -timeout 30m -run TestMemoryBudget -v ./faults/fault -args -heavy
fault-members: ## add, remove, wipe and replace members under load
	cd test && $(GO) test -count=1 -timeout 30m -run TestGrowAndShrink -v ./faults/fault -args -bounds

fault-power: ## cut the power of disks under load, CYCLES times; needs root
	cd test && $(GO) test -count=1 -timeout 120m -run TestPowerCuts -v ./faults/fault -args -cycles=$(CYCLES)

fault-witness: ## fault two members and a witness in STORE (directory, seaweedfs) for DURATION; needs root
	cd test && $(GO) test -count=1 -timeout 120m -run 'TestWitness$$' -v ./faults/fault -args -witness=$(or $(DURATION),30m) -witness-store=$(or $(STORE),directory) -seed=$(or $(SEED),1) -bounds

fault-migration: ## kill etcd under load and migrate it, CYCLES times
	cd test && $(GO) test -count=1 -timeout 120m -v ./etcd/takeover -skip Differential -args -cycles=$(CYCLES)

fault-rolling: ## run MIGRATIONS (20) rolling migrations, half with a kill or partition
	cd test && $(GO) test -count=1 -timeout 120m -parallel $(or $(PARALLEL),3) -v ./etcd/rolling -run TestMigrations -args \
	  -seed=$(or $(SEED),1) -migrations=$(or $(MIGRATIONS),20) -bounds

fault-backup: ## kill members and the backup STORE for DURATION (30m), then restore
	cd test && $(GO) test -count=1 -timeout 120m -run 'TestKills|TestStoreContract' -v ./faults/archive -args -duration=$(or $(DURATION),30m) -store=$(or $(STORE),versitygw) -restores=100 -bounds

fault-elector: ## stop the leader of kvorum elector in every way, CYCLES times
	cd test && $(GO) test -count=1 -timeout 120m -v ./faults/failover -args -cycles=$(CYCLES) -clocks -bounds

fault-exactly-once: ## check that retried library commands apply once across power cuts
	$(GO) test ./host -run TestKilledLeadersCountOnce -count=1 -timeout 60m -v -args -once-commands=100000 -once-kills=10

fault-operator: ## run SEQUENCES (200) of operators' mistakes from SEED, PARALLEL (12) at a time
	cd test && $(GO) test -count=1 -timeout 240m -run TestSequences -v ./procedures/operator -args -seed=$(or $(SEED),1) \
	  -sequences=$(or $(SEQUENCES),$(if $(STEPS),1,200)) -workers=$(or $(PARALLEL),12) -shrink=$(or $(SHRINK),12) -steps='$(STEPS)'

faultlab: ## run a seeded fault schedule on Kvorum and etcd; needs root
	cd test && $(GO) test -count=1 -timeout 60m -run TestFaultLab -v ./faults/fault -args -lab=$(or $(DURATION),1m) -seed=$(or $(SEED),1) -reports=$(CURDIR)/bin -bounds

##@ Benchmarks (need an idle machine)

bench-headline: $(KUBE) ## measure and publish the README's figures; ARGS=--only=put runs a part
	cd bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . headline $(ARGS)

bench-production: $(KUBE) ## compare with etcd under production conditions; ARGS=--write publishes
	cd bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . production $(ARGS)

bench-kube: $(KUBE) ## compare with etcd through a real API server; ARGS=--write publishes
	cd bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . --only apiserver $(ARGS)

bench-quick: ## run a short comparison with etcd
	cd bench && $(GO) run . production --quick --only puts1,puts1000,ranges1000

bench-search: ## search all RPCs and options for the worst ratios to etcd; ARGS=--write publishes
	cd bench && $(GO) run . --only search,reconnect $(ARGS)

bench-snapshot: ## measure put latency during a 2 GB snapshot transfer
	cd test && $(GO) test -count=1 -timeout 60m -v ./faults/lagging -args -data=2048 -phase=10s -bounds

bench-memory: ## check that members stay within a memory budget of 128 MiB
	cd bench && $(GO) run . production --only budget

bench-restore: ## measure a restore of MIB (1024) MiB from a backup
	cd test && $(GO) test -count=1 -timeout 30m -run TestRestoreSpeed -v ./faults/archive -args -restore-mib=$(or $(MIB),1024) -restore-log-mib=$(or $(LOG_MIB),8) -bounds

bench-raftdemo: ## repeat the measurements of raft-demo's thesis
	cd bench && $(GO) run . raftdemo --write
