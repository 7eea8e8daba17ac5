#!/usr/bin/env bash
# Tests the arm64 build under qemu-user, on Linux on amd64. Run it as "make suite NAME=test-arm64",
# which builds the images and passes the packages whose unit tests run.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}

fail() {
  echo "$1" >&2
  exit 1
}

command -v qemu-aarch64 >/dev/null || fail 'qemu-aarch64 is missing: run "apt install qemu-user"'
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
native=$PWD/dist/kvorum-linux-amd64
emulated=$root/kvorum

# expect runs a program of an arm64 image, whose output must contain a text.
expect() {
  local want=$1 program=$2 got
  shift 2
  got=$(qemu-aarch64 "$root/$program" "$@" 2>&1) || fail "$program $* failed: $got"
  [[ $got == *"$want"* ]] || fail "$program $* does not print \"$want\": $got"
  echo "ok  $program $*"
}

# simulate prints the trace and the event counts of a simulation. It uses no worker processes,
# because an emulated program cannot start another one unless binfmt_misc is configured.
simulate() {
  local report
  report=$("$@" --workers 1 --seed "${SEED:-1}" --count "${ARM64_SEEDS:-5}" -o json) ||
    fail "$* failed: $report"
  grep -q '"trace":' <<<"$report" || fail "$* printed no trace: $report"
  tr , '\n' <<<"$report" | grep -v '^"seconds":'
}

echo "== The images' programs"
for archive in dist/images/*-arm64.tar; do
  for layer in $(tar -xOf "$archive" manifest.json | sed 's/.*"Layers":\[\([^]]*\)\].*/\1/; s/[",]/ /g'); do
    tar -xOf "$archive" "$layer" | tar -xC "$root" --no-same-owner
  done
done
expect linux/arm64 kvorum version
expect linux/arm64 kvorumctl version
expect Usage kvorum-elector --help
expect linux/arm64 usr/local/bin/etcd --version
expect linux/arm64 usr/local/bin/kvorum version
expect "etcdctl version" usr/local/bin/etcdctl version
expect "etcdutl version" usr/local/bin/etcdutl version

echo "== The simulator's traces on both architectures"
for arch in amd64 arm64; do
  CGO_ENABLED=0 GOARCH=$arch $go build -C lab -trimpath -o "$root/lab-$arch" ./cmd/kvorum-lab
done
for mode in --store=memory --store=real --witness; do
  amd64=$(simulate "$root/lab-amd64" sim "$mode")
  arm64=$(simulate qemu-aarch64 "$root/lab-arm64" sim "$mode")
  diff <(echo "$amd64") <(echo "$arm64") || fail "sim $mode differs between amd64 (<) and arm64 (>)"
  echo "ok  sim $mode $(grep '"trace":' <<<"$arm64")"
done

echo "== A cluster and snapshots of both architectures"
KVORUM_BIN=$native $go test -C lab/suites -count=1 -timeout 30m -v ./etcd/robustness \
  -run 'TestMixedArchitectures|TestSnapshotsAcrossArchitectures' -args -arm64="$emulated"

echo "== Unit tests"
# Tests that start their own executable again, or inspect their own process, need real hardware.
skipped='^Test(LockIgnoresPathSpelling|LockOfOtherVersions|FailedOutputKeepsPreviousFile)$'
packages=$($go list "$@" | grep -vE '/internal/(util/procgroup|node/daemon)$')
# The flags equal those of the images' programs, so that the compiled packages are shared.
# shellcheck disable=SC2086 # one argument for each package
CGO_ENABLED=0 GOARCH=arm64 $go test -exec qemu-aarch64 -trimpath -tags "${TAGS:-}" -vet=off -short \
  -timeout 30m -skip "$skipped" $packages
