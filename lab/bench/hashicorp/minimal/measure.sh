#!/usr/bin/env bash
# Prints the modules and the size that each Raft library adds to a minimal program.
set -euo pipefail
cd "$(dirname "$0")"
export CGO_ENABLED=0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

build() { go build -trimpath -ldflags='-s -w' -o "$work/bin/" "$@"; }

build ./...
cp -r testdata/dragonboat "$work"
(
  cd "$work/dragonboat"
  go mod init dragonboat
  go get github.com/lni/dragonboat/v3@v3.3.8
  build -mod=mod .
)

baseline=$(wc -c <"$work/bin/baseline")
for name in kvorum etcd hashicorp dragonboat; do
  go version -m "$work/bin/$name" |
    awk -v name="$name" -v bytes=$(($(wc -c <"$work/bin/$name") - baseline)) '
      $1 == "dep" { modules++ }
      END { printf "%-10s %3d modules %5.1f MB\n", name, modules, bytes / 1e6 }'
done
