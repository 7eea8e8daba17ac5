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
        target: [ci-full, race-all, vulncheck]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - name: Allow the user namespaces in which tests isolate their networks
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make ${{ matrix.target }}

  robustness:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # one scenario builds the previous release
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Run new seeds as root, which partitions and power cuts require
        run: |
          git config --file "$RUNNER_TEMP/gitconfig" safe.directory "$PWD"
          sudo env "PATH=$PATH" "GIT_CONFIG_GLOBAL=$RUNNER_TEMP/gitconfig" \
            make test-robustness RUNS=100 SEED=$((GITHUB_RUN_NUMBER * 100))
      - name: Collect the histories, which a seed does not reproduce
        if: failure()
        run: sudo sh -c 'tar -czSf robustness.tar.gz /tmp/kvorum-robustness-*'
      - if: failure()
        uses: actions/upload-artifact@v4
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
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Continue from the previous night's corpus
        uses: actions/cache@v4
        with:
          path: ~/.cache/go-build/fuzz
          key: fuzz-${{ matrix.shard }}-${{ github.run_id }}
          restore-keys: fuzz-${{ matrix.shard }}-
      - run: make fuzz FUZZTIME=5m SHARD=${{ matrix.shard }}/4
      - name: Keep the inputs that the fuzzer found
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-failures-${{ matrix.shard }}
          path: "**/testdata/fuzz"

  new-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: make sim SEED=$((GITHUB_RUN_NUMBER * 10000)) SEEDS=10000

  # Emulation does not show weak memory ordering, so these tests run on arm64 hardware.
  arm64:
    strategy:
      fail-fast: false
      matrix:
        target: [test-e2e, race, sim]
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Allow the user namespaces in which tests isolate their networks
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make ${{ matrix.target }}
