# The table of suites, which "make suite NAME=fault-kill" runs. A row is a description after "##",
# and the variable suite.NAME with the commands. Use "define" for a row with several commands.

SUITES = $(subst $(comma), ,$(NAME))
UNKNOWN_SUITES = $(strip $(foreach name,$(SUITES),$(if $(value suite.$(name)),,$(name))))
define RUN_SUITES
$(foreach name,$(SUITES),$(suite.$(name))
)
endef
LIST_SUITES = awk '/^\#\#@/ { printf "\n%s\n", substr($$0, 5) } /^\#\# / { text = substr($$0, 4) } \
	sub(/^(define )?suite\./, "") { printf "  %-26s %s\n", $$1, text }' lab/suites.mk
unexport NAME

VULNCHECK ?= $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0
CYCLES ?= 200
KILLS ?= 100
CUTS ?= 0s,3s,4s,12s
# The latest release, as it is named in testdata/releases.
PREVIOUS = 0.8.0
# The packages and, in the larger ones, the tests in which most goroutines share state.
RACE_QUICK_PACKAGES = ./replica ./replica/transport ./client ./client/session ./internal/kv/watch \
	./internal/api/grpcserver ./internal/member/admission ./internal/util/budget
# These tests of bulk data and of limits take most of that time, so only "make race" has them.
RACE_SLOW_TESTS = RespectsInflightBytes|BrokenStreamResumes|SurvivesRandomBreaks|HostileFrames|RapidReset
RACE_SAMPLED_PACKAGES = ./replica/raftlog ./replica/archive ./internal/member ./internal/api/etcd \
	./internal/kv/mvcc ./internal/feature/migration ./internal/testutil/embedded
RACE_SAMPLED_TESTS = ThreeMembers|Concurrent|ReadersDuring|ReadWhile|OneWriter|Watch|KeepAlive|InFlight|UnderAWrite|Begin|Abandon|Forwards|OneRevision|ReplaceOverServers|FencingToken|CheckedAfterWaiting|LateCleanup|CleanupNeeds|CancellationKeeps
# The packages whose tests run under qemu-user.
ARM64_PACKAGES = $(QUICK_PACKAGES) ./replica/raftlog ./internal/storage/...
# The packages that decide safety, for the suite mutation.
SAFETY_PACKAGES = ./replica/core ./internal/raft/driver ./replica/raftlog ./internal/kv/lease \
	./internal/member/lessor ./internal/kv/auth ./internal/raft/history ./internal/raft/quorum \
	./internal/lifecycle ./internal/feature/logical ./internal/storage/restore \
	./internal/storage/restoreplan ./internal/raft/historyfile ./internal/cluster/health \
	$(addprefix ./internal/member/,admission integrity access)
# The files that decide which data survives, for the suite mutation-decisions.
DECISION_FILES = internal/lifecycle/decide.go $(addprefix internal/recovery/,choice.go order.go quorum.go) \
	$(addprefix internal/feature/logical/,activate.go divergence.go merge.go removal.go retention.go step.go \
	  succession.go survivor.go) internal/storage/datadir/pairing.go
# The mutants of the suite sim-quick: the faults of earlier releases, and one from each area.
SAMPLED_MUTANTS = announcement-checks-stored-log log-compacted-after-repair forgotten-vote late-sync \
	unordered-batch lost-event unrenewed-lease unasked-apply eager-leave witness-low-mark etcd-14370
CUTOVER_TESTS = MigrationWithFaults|LeaderLoss|Cutover|LastEtcd|LastReplacement|HoldByOne|HoldOfAMember|NativeProtocol|MinorityStays
# The Kubernetes release for the suites with a real control plane, or "latest" for the newest one.
KUBE_VERSION ?= 1.38.0
ifeq ($(KUBE_VERSION),latest)
override KUBE_VERSION := $(or $(shell $(GO) list -m -f '{{slice .Version 1}}' k8s.io/kubernetes@latest),\
	$(error failed to find the latest Kubernetes release))
endif
# The directory of its binaries. They are built if it does not exist.
KUBE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kvorum/kube-$(KUBE_VERSION)
DEPLOY_PLATFORMS = $(if $(filter file,$(origin PLATFORMS)),linux/amd64,$(PLATFORMS))

# The steps that several rows share.
SYSTEM_TEST = cd lab/suites && $(GO) test -count=1
MUTANTS = $(GO) run -C lab ./cmd/kvorum-lab mutants
BUILD_HELM = cd kubernetes/chart && CGO_ENABLED=0 $(GO) build -o $(CURDIR)/bin/helm helm.sh/helm/v4/cmd/helm
BUILD_ETCD = CGO_ENABLED=0 $(GO) build -C lab/harness/programs/etcd -o $(CURDIR)/bin/etcd-3.7 go.etcd.io/etcd/server/v3
BUILD_KUBE = test -e $(KUBE) || GO="$(GO)" lab/harness/programs/build-kube.sh $(KUBE_VERSION) $(KUBE)
BUILD_SIM_MACHINES = cd lab && overlay=$$($(GO) run ./harness/simos/overlay .build/overlay) && \
	CGO_ENABLED=0 $(GO) test -c -vet=off -tags simos -overlay "$$overlay" $(BUILD_FLAGS) \
	-o .build/ ./harness/simos ./suites/procedures/drills ./suites/procedures/operator
define SWEEP
$(BUILD_SIM_MACHINES)
@for suite in drills operator; do lab/.build/$$suite.test -test.run=TestSimulated \
  -sim.sweep='$(or $(SITES),.)' -sim.story='$(STORY)' $(1) $(ARGS) || status=1; \
done; exit $${status:-0}
endef

##@ Short checks

## add the end-to-end tests of the main module, as CI does
suite.test-e2e = KVORUM_TEST_E2E=1 $(GO) test $(TEST_FLAGS) ./...
## add the slowest tests of the main module, and more seeds and rounds
suite.test-full = KVORUM_TEST_FULL=1 $(GO) test -vet=off -timeout 30m ./...
## run ShellCheck on every *.sh file and every file with a shell shebang
define suite.lint-scripts
@command -v shellcheck >/dev/null || \
  { echo 'ShellCheck is missing: run "apt install shellcheck"' >&2; exit 1; }
shellcheck $$({ git ls-files '*.sh'; \
  git grep -InE '^#!.*[/ ](ba|da)?sh( |$$)' | sed -n 's/^\([^:]*\):1:.*/\1/p'; } | sort -u)
endef
## run the most concurrent tests under the race detector
define suite.race-quick
$(GO) test -race -short -skip '$(RACE_SLOW_TESTS)' $(RACE_QUICK_PACKAGES)
$(GO) test -race -short -run '$(RACE_SAMPLED_TESTS)' $(RACE_SAMPLED_PACKAGES)
endef
## check that the Go API is compatible with the latest release
suite.api = cd tools && $(GO) test ./goapi && $(GO) run ./goapi ../testdata/releases/*/api.txt

##@ Longer checks

## run CI's suites for longer, and add the slowest ones
suite.ci-full = .ci/run --full
## run the simulator's tests with SEEDS (2000) seeds; then its mutants
define suite.test-sim
KVORUM_TEST_FULL=1 $(GO) test -C lab ./sim -count=1 -timeout 0 $(ARGS) -args -sim.count=$(or $(SEEDS),2000)
$(MUTANTS) run --checks=sim
endef
## plant the bugs of etcd and hashicorp/raft, and time the search for each; BUGS is a regexp
suite.sim-upstream = $(MUTANTS) run --checks=sim --from-scratch '$(or $(BUGS),^(etcd|hashicorp)-[0-9])'
## run SEEDS (100) drills and mistakes from SEED (1), or a STORY, on simulated machines
define suite.sim-machines
$(BUILD_SIM_MACHINES)
lab/.build/simos.test
@for suite in drills operator; do lab/.build/$$suite.test -test.run=TestSimulated \
  -sim.seed=$(or $(SEED),1) -sim.seeds=$(or $(SEEDS),$(if $(STORY),1,100)) -sim.story='$(STORY)' $(ARGS) || status=1; \
done; exit $${status:-0}
endef
## fail each storage call of the drills and of host, or only the SITES that match
suite.sim-sweep = $(call SWEEP,)
## make a few runs of sim-sweep
suite.sim-sweep-quick = $(call SWEEP,-sim.sample=8 -sim.match='^(1.0: rolling-restart|host-on-disk 1: stop)')
## run SEEDS (2000) seeds of the simulation of a rolling migration from etcd
suite.sim-migration = $(GO) test ./internal/feature/migration -timeout 0 -v -run '$(CUTOVER_TESTS)' -seeds $(or $(SEEDS),2000)
## search all executions of the Raft core, up to STEPS (1500000) steps a search; then mutants
define suite.explore
$(GO) test -C lab ./sim/explore -count=1 -timeout 0 -v -args -explore.steps=$(or $(STEPS),1500000)
$(MUTANTS) run --checks=search
endef
## check the witness protocol exhaustively with Spin (100 CPU-seconds)
suite.model = lab/sim/model/check.sh
## check the smallest model, and that each trap has a counterexample
suite.model-quick = lab/sim/model/check.sh quick
## test the arm64 build under qemu-user; compare ARM64_SEEDS (5) seeds with amd64
define suite.test-arm64
$(MAKE) images PLATFORMS="linux/amd64 linux/arm64"
GO="$(GO)" TAGS="$(TAGS)" tools/check-arm64.sh $(ARM64_PACKAGES)
endef
## run all tests under the race detector
suite.race-all = KVORUM_TEST_FULL=1 $(GO) test -race -short -timeout 120m ./...
## fuzz the targets that match FUZZ for FUZZTIME (20s) each, with WORKERS; SHARD=2/4 is a part
suite.fuzz = GO="$(GO)" tools/fuzz.sh
## run the CHECKS (all but robustness) of all mutants, or of those that match RUN
suite.mutants = $(MUTANTS) run --checks=$(or $(CHECKS),test$(comma)sim$(comma)search$(comma)hammer) '$(RUN)'
## run the simulator's quick tests with SEEDS (60) seeds, and a sample of the mutants
define suite.sim-quick
$(GO) test -C lab ./sim -count=1 -timeout 0 -args -sim.count=$(or $(SEEDS),60)
$(MUTANTS) run --checks=sim,search $(SAMPLED_MUTANTS)
endef
## test generated mutants of PACKAGES, also with the tests of WITH (a,b), for BUDGET (1s) each
suite.mutation = $(MUTANTS) generate --budget=$(or $(BUDGET),1s) --with='$(WITH)' \
	$(MUTATION_FLAGS) $(or $(PACKAGES),$(SAFETY_PACKAGES))
## test the mutants of the decisions about data against their tables of cases
suite.mutation-decisions = $(MUTANTS) generate --conditions --require=90 --tests='\.TestDecision' \
	$(MUTATION_FLAGS) $(DECISION_FILES)
## fill and free the disks of members, with SEEDS (100) seeds from SEED (0)
suite.test-disks = $(GO) test ./internal/feature/backup -count=1 -timeout 0 -run TestMembersOutliveTheirDisks \
	-disk-seeds $(or $(SEEDS),100) -disk-first-seed $(or $(SEED),0)
## check the dependencies for known vulnerabilities
suite.vulncheck = $(VULNCHECK) ./...
## build the public packages with the newest dependencies, and run VULNCHECK
suite.newest-dependencies = GO="$(GO)" VULNCHECK="$(VULNCHECK)" tools/check-newest-dependencies.sh
## run the release workflow against a local registry; TESTS replaces its tests; needs root
suite.rehearse = cd tools && $(GO) run ./rehearse -tests "$(TESTS)"

##@ Compatibility

## compare responses with a real etcd
suite.test-differential = $(SYSTEM_TEST) ./etcd/differential
## compare the responses of a logical cluster with a real etcd, except member changes
suite.test-differential-logical = $(SYSTEM_TEST) -timeout 30m \
	-skip 'TestMemberChanges|TestEtcdctl/changes|TestEtcdctl/downgrade' ./etcd/differential -args -subject=logical
## run etcd's end-to-end tests against Kvorum (up to an hour)
suite.test-etcd-e2e = cd lab/suites && $(GO) run ./etcd/etcdsuite
## run etcd's robustness tests RUNS times (each scenario once) from SEED
suite.test-robustness = $(SYSTEM_TEST) -timeout 180m -v ./etcd/robustness -run TestRobustness -args \
	-runs=$(or $(RUNS),0) -seed=$(or $(SEED),1) -previous=$(PREVIOUS)
## check that the robustness tests fail on builds with bugs; needs root
suite.test-robustness-mutants = $(MUTANTS) run --checks=robustness --jobs=1
## compare MIGRATIONS (500) migrations with what etcd recovers
suite.test-migrations = $(SYSTEM_TEST) -timeout 120m -v ./etcd/takeover -run Differential -args -seed=$(or $(SEED),1) -migrations=$(or $(MIGRATIONS),500)
## replace etcd one member at a time, and roll back, in every setup
suite.test-rolling = $(SYSTEM_TEST) -timeout 120m -parallel $(or $(PARALLEL),3) -v ./etcd/rolling -skip TestMigrations -args -all -bounds
## compare with etcd under Go, Python and Node clients and three proxies; STACKS is a regexp
define suite.test-stacks
cd lab/suites/etcd/stacks/testdata && npm install --no-audit --no-fund --no-package-lock --ignore-scripts
$(SYSTEM_TEST) -timeout 30m -v ./etcd/stacks -args \
  -stacks='$(or $(STACKS),.)' -python=$(or $(PYTHON),python3)
endef
## compare with etcd under Patroni, Vault and other programs; PROGRAMS, FAULTS and SETUPS are regexps
suite.test-applications = $(SYSTEM_TEST) -timeout 45m -parallel 2 -v ./etcd/applications -args \
	-applications='$(or $(PROGRAMS),.)' -faults='$(FAULTS)' -setups='$(SETUPS)' $(ARGS)
## migrate from etcd and roll back under Debian's Patroni and PostgreSQL
suite.test-patroni = $(SYSTEM_TEST) -timeout 30m -v ./etcd/rolling -run TestPatroni -args -patroni
## upgrade from the supported releases and roll back under load; ARGS=-short from only the last
suite.test-upgrade = $(SYSTEM_TEST) -timeout 30m -v ./procedures/upgrade $(ARGS)
## upgrade groups of package host from the supported releases
suite.test-upgrade-host = $(SYSTEM_TEST) -timeout 30m -v ./procedures/upgrade -run TestHost -args -host
## replay installers on the images; KUBEADM=DIR also runs DIR/kubeadm
suite.test-installers = $(SYSTEM_TEST) -v ./deployments/installers -args -kubeadm=$(abspath $(KUBEADM))
## run the next three, and with KUBEADM=DIR the fourth
define suite.test-deploy
$(suite.test-deploy-systemd)
$(suite.test-deploy-shell)
$(suite.test-deploy-compose)
$(if $(KUBEADM),$(suite.test-deploy-kubeadm))
endef
## replay Bitnami's charts, k0smotron and HyperShift on the images with a shell
define suite.test-deploy-shell
$(MAKE) images ALL=1 PLATFORMS="$(DEPLOY_PLATFORMS)"
$(SYSTEM_TEST) -v ./deployments/installers -run 'TestBitnami|TestInitScripts' -args -images=$(CURDIR)/dist/images
endef
## install the package, or upgrade OLD_DEB, under systemd-nspawn; needs root
define suite.test-deploy-systemd
$(MAKE) packages PLATFORMS="$(DEPLOY_PLATFORMS)"
lab/suites/deployments/hosts/run.sh systemd dist $(OLD_DEB)
lab/suites/deployments/hosts/run.sh init dist
endef
## run the compose files under Docker in a QEMU guest; needs root
define suite.test-deploy-compose
$(MAKE) images ALL=1 PLATFORMS="$(DEPLOY_PLATFORMS)"
CGO_ENABLED=0 $(GO) build -tags "$(TAGS)" -trimpath -o dist/examples/ ./examples/colour ./examples/raftdemo/kvstore ./examples/raftdemo/client
lab/suites/deployments/hosts/run.sh compose dist
endef
## run kubeadm, a kubelet and the chart in that guest, from KUBEADM=DIR
define suite.test-deploy-kubeadm
$(MAKE) images PLATFORMS="$(DEPLOY_PLATFORMS)"
$(BUILD_HELM)
PATH="$(CURDIR)/bin:$$PATH" lab/suites/deployments/hosts/run.sh kubeadm dist $(KUBEADM)
endef
## damage a member's files ROUNDS (50) times under load, and overwrite keys for a minute
suite.test-autopilot = $(SYSTEM_TEST) -timeout 60m -v ./procedures/autopilot -args -rounds=$(or $(ROUNDS),50) -seed=$(or $(SEED),1) -overwrite=$(or $(OVERWRITE),1m)
## corrupt databases in TRIALS (1000) clusters, and run the storage model test
define suite.test-corruption
$(GO) test ./internal/feature/autopilot -count=1 -timeout 0 -parallel 16 -run TestCorruptionTrials -corruption-trials $(or $(TRIALS),1000)
$(GO) test ./internal/kv/store -count=1 -timeout 0 -run TestProductionStorage -storage-seeds 32
endef
## restore a secured root with TENANTS (50) logical clusters from its archive
suite.test-restore-tenants = cd lab/suites/procedures/drills && $(GO) test -v -timeout 30m -run TestRestoreManyTenants -tenants=$(or $(TENANTS),50)
## run the h2spec conformance tests against the gRPC server
define suite.test-http2
cd tools && $(GO) build -o ../bin/h2spec github.com/summerwind/h2spec/cmd/h2spec
$(GO) test ./internal/testutil/embedded ./internal/api/grpcserver -run TestH2spec -count=1 -v \
  -args -h2spec=$(CURDIR)/bin/h2spec
endef

##@ Kubernetes

## validate the Helm chart against Kubernetes' types and our flags
suite.test-chart = cd kubernetes/chart && $(GO) test -count=1 .
## run the manifest's pods as processes; scale, upgrade and restore
suite.test-pods = $(GO) test -C lab/suites ./deployments/pods -run TestPods -count=1 -v -args -pods
## run the Kubernetes API server's storage tests against Kvorum
define suite.test-kube-storage
CGO_ENABLED=0 $(GO) build -o bin/kvorum ./cmd/kvorum
cd lab/suites/etcd/kube && GOTOOLCHAIN=auto KVORUM_BIN=$(CURDIR)/bin/kvorum $(GO) test -vet=off -count=1 -p 1 \
  -timeout 40m -v $(addprefix k8s.io/apiserver/pkg/,storage/etcd3 storage/cacher registry/generic/registry) $(ARGS)
endef
## run controller-runtime's own tests on envtest, with Kvorum or with the program ETCD
define suite.test-envtest
$(BUILD)
$(BUILD_KUBE)
GO="$(GO)" lab/suites/etcd/envtest.sh $(KUBE) $(or $(ETCD),bin/kvorum) $(ARGS)
endef
## run the manifests and kubectl-kvorum on a real control plane backed by Kvorum
define suite.test-kube-cluster
$(BUILD)
$(BUILD_KUBERNETES)
$(BUILD_HELM)
$(BUILD_KUBE)
CGO_ENABLED=0 $(GO) build -o bin/leaderpage ./examples/leaderpage
$(BUILD_ETCD)
cd lab/suites && CGO_ENABLED=0 $(GO) test ./kubernetes -run '$(or $(RUN),.)' -count=1 -timeout 120m -v -args \
  -programs=$(KUBE) -bin=$(CURDIR)/bin -rounds=$(or $(ROUNDS),2) $(ARGS)
endef
## migrate from etcd under a real API server
define suite.test-kube-migration
$(BUILD)
$(BUILD_KUBE)
cd lab/harness/programs/etcd36 && CGO_ENABLED=0 $(GO) build -o $(CURDIR)/bin/etcd-3.6 go.etcd.io/etcd/server/v3
cd lab/suites && $(GO) test ./kubernetes -run TestRollingMigration -count=1 -v -args \
  -programs=$(KUBE) -bin=$(CURDIR)/bin -etcd=$(CURDIR)/bin/etcd-3.6
endef
## fill the quota of a custom resource, and delete with kubectl
define suite.test-kube-quota
$(BUILD)
$(BUILD_KUBE)
cd lab/suites && $(GO) test ./kubernetes -run TestFullQuota -count=1 -v -args \
  -programs=$(KUBE) -bin=$(CURDIR)/bin
endef
## check the Kubernetes shares under 1,000 generated floods
suite.test-floods = $(GO) test ./internal/feature/shares -count=1 -timeout 60m -v -run TestGenerated -floods=1000
## fill Kvorum and etcd with one resource, under a real API server
define suite.test-flood-demonstration
$(BUILD)
$(BUILD_KUBE)
$(BUILD_ETCD)
python3 examples/flood/flood.py $(KUBE)/kube-apiserver bin/etcd-3.7 >bin/flood-etcd
python3 examples/flood/flood.py $(KUBE)/kube-apiserver bin/kvorum etcd --kubernetes-shares >bin/flood-kvorum
@for store in etcd kvorum; do sed "s/^/$$store: /" bin/flood-$$store; done
endef
## take TENANTS (100) logical clusters through an upgrade, new disks and a lost machine
define suite.test-tenants
$(BUILD_KUBE)
cd lab/suites && $(GO) test ./procedures/tenants -run TestFleet -count=1 -timeout 60m -v -args \
  -tenants=$(or $(TENANTS),100) -kube-apiserver=$(KUBE)/kube-apiserver
endef
## run two API servers on logical clusters, and move one under load
define suite.test-kube-logical
$(BUILD)
$(BUILD_KUBE)
cd lab/suites && $(GO) test ./kubernetes -run TestLogicalClusters -count=1 -v -args \
  -programs=$(KUBE) -bin=$(CURDIR)/bin
endef
## run API servers and hammer with a fault every minute for DURATION (2h)
define suite.soak
$(BUILD)
$(BUILD_KUBE)
cd lab/suites && $(GO) test ./kubernetes -run 'TestSoak$$' -count=1 -timeout 0 -v -args \
  -programs=$(KUBE) -bin=$(CURDIR)/bin -soak=$(or $(DURATION),2h)
endef

##@ Web console (needs npm and Chromium)

## run eslint, tsc and all browser tests; installs Firefox with apt if it is missing
define suite.test-console
{ command -v firefox-esr || command -v firefox; } >/dev/null && command -v pk12util >/dev/null || \
  $$([ $$(id -u) = 0 ] || echo sudo) apt-get install -y firefox-esr libnss3-tools openssl
$(BUILD)
cd lab/suites/console && npm ci --no-audit --no-fund && npm run lint && KVORUM_BIN=$(CURDIR)/bin/kvorum npm test
endef
## run the linters and all but the slowest browser tests (after npm ci)
define suite.test-console-quick
$(GO) build -o bin/kvorum ./cmd/kvorum
cd lab/suites/console && npm run lint && KVORUM_BIN=$(CURDIR)/bin/kvorum npm run quick
endef
## test with KEYS (1000000) keys and 5,000 changes a second
define suite.test-console-large
$(BUILD)
cd lab/suites/console && npm ci --no-audit --no-fund && KVORUM_BIN=$(CURDIR)/bin/kvorum npm run large
endef
## measure the memory use of a page left open for MINUTES (60)
define suite.test-console-soak
$(BUILD)
cd lab/suites/console && npm ci --no-audit --no-fund && KVORUM_BIN=$(CURDIR)/bin/kvorum MINUTES=$(or $(MINUTES),60) node hour.js
endef

##@ Fault injection

## run the manual's procedures on every kind of installation; CELLS is a regexp
suite.drills = cd lab/suites/procedures/drills && $(GO) test -timeout 120m $(ARGS) -cells='$(value CELLS)' -workers=$(or $(PARALLEL),8)
## kill members during writes, CYCLES (200) times
suite.fault-kill = $(SYSTEM_TEST) -timeout 120m -run TestKillCycles -v ./faults/fault -args -cycles=$(CYCLES)
## kill the leader KILLS (100) times and compare failover with etcd
define suite.fault-leader
$(SYSTEM_TEST) -timeout 60m -run 'TestLeaderKills|TestFailover' -v ./faults/fault -args -kills=$(KILLS) -bounds
cd lab/bench && $(GO) run . production --only failover
endef
## partition members for CUTS (0s,3s,4s,12s); needs root
suite.fault-network = $(SYSTEM_TEST) -timeout 60m -run 'TestPartition|TestBadNetwork' -v ./faults/fault -args -cuts=$(CUTS) -bounds
## hold 20,000 leases and count retried bytes on slow links and disks; needs root
suite.fault-congestion = $(SYSTEM_TEST) -timeout 30m -run 'TestManyLeases|TestRetries' -v ./faults/fault -args -heavy
## check the causes that kvorum top names for slow disks, links and clients; needs root
suite.fault-latency = $(SYSTEM_TEST) -timeout 30m -run TestLatencyCauses -v ./faults/fault \
	-args -heavy
## fill the memory budget in several ways, kill the members and restart them
suite.fault-memory = $(SYSTEM_TEST) -timeout 30m -run TestMemoryBudget -v ./faults/fault -args -heavy
## add, remove, wipe and replace members under load
suite.fault-members = $(SYSTEM_TEST) -timeout 30m -run TestGrowAndShrink -v ./faults/fault -args -bounds
## cut the power of disks under load, CYCLES times; needs root
suite.fault-power = $(SYSTEM_TEST) -timeout 120m -run TestPowerCuts -v ./faults/fault -args -cycles=$(CYCLES)
## fault two members and a witness in STORE (directory, seaweedfs) for DURATION; needs root
suite.fault-witness = $(SYSTEM_TEST) -timeout 120m -run 'TestWitness$$' -v ./faults/fault -args -witness=$(or $(DURATION),30m) -witness-store=$(or $(STORE),directory) -seed=$(or $(SEED),1) -bounds
## kill etcd under load and migrate it, CYCLES times
suite.fault-migration = $(SYSTEM_TEST) -timeout 120m -v ./etcd/takeover -skip Differential -args -cycles=$(CYCLES)
## run MIGRATIONS (20) rolling migrations, half with a kill or partition
suite.fault-rolling = $(SYSTEM_TEST) -timeout 120m -parallel $(or $(PARALLEL),3) -v ./etcd/rolling -run TestMigrations -args \
	-seed=$(or $(SEED),1) -migrations=$(or $(MIGRATIONS),20) -bounds
## kill members and the backup STORE for DURATION (30m), then restore
suite.fault-backup = $(SYSTEM_TEST) -timeout 120m -run 'TestKills|TestStoreContract' -v ./faults/archive -args -duration=$(or $(DURATION),30m) -store=$(or $(STORE),versitygw) -restores=100 -bounds
## stop the leader of kvorum elector in every way, CYCLES times
suite.fault-elector = $(SYSTEM_TEST) -timeout 120m -v ./faults/failover -args -cycles=$(CYCLES) -clocks -bounds
## check that retried library commands apply once across power cuts
suite.fault-exactly-once = $(GO) test ./host -run TestKilledLeadersCountOnce -count=1 -timeout 60m -v -args -once-commands=100000 -once-kills=10
## run SEQUENCES (200) of operators' mistakes from SEED, PARALLEL (12) at a time
suite.fault-operator = $(SYSTEM_TEST) -timeout 240m -run TestSequences -v ./procedures/operator -args -seed=$(or $(SEED),1) \
	-sequences=$(or $(SEQUENCES),$(if $(STEPS),1,200)) -workers=$(or $(PARALLEL),12) -shrink=$(or $(SHRINK),12) -steps='$(STEPS)'
## run a seeded fault schedule on Kvorum and etcd; needs root
suite.faultlab = $(SYSTEM_TEST) -timeout 60m -run TestFaultLab -v ./faults/fault -args -lab=$(or $(DURATION),1m) -seed=$(or $(SEED),1) -reports=$(CURDIR)/bin -bounds

##@ Benchmarks (need an idle machine)

## measure and publish the README's figures; ARGS=--only=put runs a part
define suite.bench-headline
$(BUILD_KUBE)
cd lab/bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . headline $(ARGS)
endef
## compare with etcd under production conditions
define suite.bench-production
$(BUILD_KUBE)
cd lab/bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . production $(ARGS)
endef
## compare with etcd through a real API server
define suite.bench-kube
$(BUILD_KUBE)
cd lab/bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . --only apiserver,verbs,controllers $(ARGS)
endef
## fail if a claim of the README does not hold; KUBE_VERSION=latest builds the newest Kubernetes
define suite.bench-claims
$(BUILD_KUBE)
cd lab/bench && KUBE_APISERVER_BIN=$(KUBE)/kube-apiserver $(GO) run . headline --check $(ARGS)
endef
## search all RPCs and options for the worst ratios to etcd
suite.bench-search = cd lab/bench && $(GO) run . --only search,reconnect $(ARGS)
## time the commands, HTTP APIs and Go client against etcd's; ARGS=--write publishes
suite.bench-interfaces = cd lab/bench && $(GO) run . --only interfaces $(ARGS)
## measure put latency during a 2 GB snapshot transfer
suite.bench-snapshot = $(SYSTEM_TEST) -timeout 60m -v ./faults/lagging -args -data=2048 -phase=10s -bounds
## time "kvorum du" among a million keys, and the puts during it
suite.bench-sizes = $(SYSTEM_TEST) -timeout 30m -v ./faults/sizes -args -keys=$(or $(KEYS),1000000) -samples=7 -rounds=5 -bounds
## check that members stay within a memory budget of 128 MiB
suite.bench-memory = cd lab/bench && $(GO) run . production --only budget
## measure a restore of MIB (1024) MiB from a backup
suite.bench-restore = $(SYSTEM_TEST) -timeout 30m -run TestRestoreSpeed -v ./faults/archive -args -restore-mib=$(or $(MIB),1024) -restore-log-mib=$(or $(LOG_MIB),8) -bounds
## repeat the measurements of raft-demo's thesis
suite.bench-raftdemo = cd lab/bench && $(GO) run . raftdemo --write
