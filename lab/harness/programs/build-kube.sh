#!/usr/bin/env bash
# Usage: build-kube.sh VERSION DIRECTORY
#
# Builds the control plane and kubectl of a Kubernetes release, such as 1.38.0, from its published
# modules. It downloads the Go toolchain of that release, which may be newer than Kvorum's.
# DIRECTORY must not exist, and appears only when all programs are complete.
set -euo pipefail
go=${GO:-go} version=$1
mkdir -p "$(dirname "$2")"
out=$(cd "$(dirname "$2")" && pwd)/$(basename "$2")
module=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$module"' EXIT
cd "$module"

# The go command would otherwise use the module of a parent directory.
echo 'module kube' >go.mod
export GOTOOLCHAIN=auto CGO_ENABLED=0
"$go" mod download "k8s.io/kubernetes@v$version"
source=$("$go" list -m -f '{{.Dir}}' "k8s.io/kubernetes@v$version")
toolchain=$(cat "$source/.go-version")
GOTOOLCHAIN=go$toolchain

# Kubernetes replaces its staging modules with directories that its own module lacks. Each is
# published with the major version 0.
{
  printf 'module kube\ngo %s\n' "$toolchain"
  awk -v v="v0.${version#*.}" '$3 ~ /^\.\/staging/ { print "replace", $1, "=>", $1, v }' \
    "$source/go.mod"
} >go.mod
"$go" get "k8s.io/kubernetes@v$version"

# The API server does not start without a version.
IFS=. read -r major minor _ <<<"$version"
x="-X k8s.io/component-base/version"
"$go" build -mod=mod -trimpath -o programs/ \
  -ldflags "-s -w $x.gitVersion=v$version $x.gitMajor=$major $x.gitMinor=$minor" \
  k8s.io/kubernetes/cmd/{kube-apiserver,kube-controller-manager,kube-scheduler,kubectl}
mv programs "$out"
