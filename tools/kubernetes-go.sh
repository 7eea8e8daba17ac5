#!/usr/bin/env bash
# Runs a go command that changes the requirements of the module in kubernetes/.
#
#   kubernetes-go.sh mod tidy
#   kubernetes-go.sh get k8s.io/client-go@latest
#
# These commands ignore kubernetes/go.work, and would download the required release of the main
# module, which is unpublished or outdated. So they run on a copy of go.mod with the replacement.
set -euo pipefail
cd "$(dirname "$0")/../kubernetes"
go=${GO:-go} module=github.com/kvorum/kvorum
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp go.mod go.sum "$work"
GOFLAGS="$($go env GOFLAGS) -modfile=$work/go.mod"
export GOFLAGS GOWORK=off
$go mod edit -replace "$module=../"
$go "$@"
$go mod edit -dropreplace "$module"
cp "$work/go.mod" "$work/go.sum" .
