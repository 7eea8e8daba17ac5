name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}

# "make suite NAME=rehearse" runs these jobs locally, and sets REHEARSAL.
jobs:
  inputs:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tools/publish.sh checks the tag of the module in kubernetes/
      - run: tools/publish.sh "$REGISTRY" --check
      - name: Log in to the registry
        env:
          NAME: ${{ vars.REGISTRY_USER }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: docker login "${REGISTRY%%/*}" --username "$NAME" --password-stdin <<<"$PASSWORD"

  test:
    needs: inputs
    strategy:
      matrix:
        target: [suite NAME=ci-full, suite NAME=drills, suite NAME=test-kube-storage]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: ./.github/actions/make
        with:
          args: ${{ matrix.target }}

  release:
    needs: test
    permissions:
      contents: write
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tools/publish.sh checks the tag of the module in kubernetes/
      - uses: actions/setup-go@v7
        with:
          go-version: 1.26.x # go.mod would select the first, unpatched release
          check-latest: true
          cache: false
      - name: Log in to the registry
        env:
          NAME: ${{ vars.REGISTRY_USER }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: docker login "${REGISTRY%%/*}" --username "$NAME" --password-stdin <<<"$PASSWORD"
      - name: Allow user namespaces, and install mmdebstrap
        if: env.REHEARSAL == ''
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo apt-get update
          sudo apt-get install -y mmdebstrap debian-archive-keyring
      - run: make publish
      - run: tools/check-published.sh "$REGISTRY" "${GITHUB_REF_NAME#v}"
      - name: Publish the files, with this version's section of the changelog
        if: env.REHEARSAL == ''
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file dist/release-notes.md dist/release/*
