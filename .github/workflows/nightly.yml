name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        target:
          - suite NAME=ci-full
          - suite NAME=race-all
          - suite NAME=vulncheck
          - suite NAME=newest-dependencies
          - suite NAME=drills
          - suite NAME=fault-operator
          - sim SEEDS=10000
          - suite NAME=sim-machines SEEDS=1500 ARGS=-sim.replays=100
          - suite NAME=test-disks
          - suite NAME=explore
          - suite NAME=test-sim
          - suite NAME=mutants
          - suite NAME=test-robustness-mutants
          - suite NAME=test-pods
          - suite NAME=test-kube-storage
          - suite NAME=test-kube-cluster,test-kube-migration
          - suite NAME=bench-claims,test-kube-quota,test-envtest KUBE_VERSION=latest
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - name: Install promtool, which tests the alerts
        if: matrix.target == 'suite NAME=ci-full'
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends prometheus
      - uses: ./.github/actions/make
        with:
          args: ${{ matrix.target }}

  deploy:
    strategy:
      fail-fast: false
      matrix:
        part: [shell, systemd, compose, kubeadm]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - run: >-
          sudo apt-get update && sudo apt-get install -y mmdebstrap debian-archive-keyring
          systemd-container qemu-system-x86
      - if: matrix.part == 'kubeadm'
        run: >-
          "$CONDA/bin/conda" create -y -p /tmp/kube --override-channels -c conda-forge
          kubernetes-{server,node,client}=1.34.3 coredns
      - uses: ./.github/actions/make
        with:
          args: suite NAME=test-deploy-${{ matrix.part }} KUBEADM=/tmp/kube/bin

  robustness:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # one scenario builds the previous release
      - uses: ./.github/actions/make
        with:
          args: suite NAME=test-robustness RUNS=100
      - name: Collect the histories, which a seed does not reproduce
        if: failure()
        run: sudo sh -c 'tar -czSf robustness.tar.gz /tmp/kvorum-robustness-*'
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: robustness
          path: robustness.tar.gz

  fuzz:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Continue from the previous night's corpus
        uses: actions/cache@v6
        with:
          path: ~/.cache/go-build/fuzz
          key: fuzz-${{ matrix.shard }}-${{ github.run_id }}
          restore-keys: fuzz-${{ matrix.shard }}-
      - run: make suite NAME=fuzz FUZZTIME=5m SHARD=${{ matrix.shard }}/4
      - name: Keep the inputs that the fuzzer found
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-failures-${{ matrix.shard }}
          path: "**/testdata/fuzz"

  # Emulation does not show weak memory ordering, so these tests run on arm64 hardware.
  arm64:
    strategy:
      fail-fast: false
      matrix:
        target: [suite NAME=test-e2e, race, sim]
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/make
        with:
          args: ${{ matrix.target }}
