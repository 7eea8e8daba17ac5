name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-go@v7
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v7
        with:
          node-version: 22
      - name: Allow the user namespaces in which tests isolate their networks
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run
      - name: Cut the power and partition the network, which .ci/run skips unless it runs as root
        run: |
          sudo env "PATH=$PATH" "KVORUM_BIN=$PWD/lab/.build/kvorum" GOFLAGS=-buildvcs=false \
            go test -C lab/suites -count=1 -short -timeout 30m -v ./faults/fault \
            -run 'TestPowerCuts|TestPartition|TestWitness$' -args -cycles=6
