#!/usr/bin/env bash
# Usage: envtest.sh KUBE PROGRAM [GO TEST FLAGS]
#
# Runs those tests of controller-runtime that start a control plane, unchanged. The directory KUBE
# has kube-apiserver and kubectl, and PROGRAM, Kvorum or etcd, is their store.
set -euo pipefail
go=${GO:-go} module=sigs.k8s.io/controller-runtime@v0.25.3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
KUBEBUILDER_ASSETS=$(realpath -e "$1")
ln -s "$(realpath -e "$2")" "$work/etcd"
export KUBEBUILDER_ASSETS TEST_ASSET_ETCD=$work/etcd GOTOOLCHAIN=auto CGO_ENABLED=0
shift 2

cd "$work"
"$go" mod download "$module"
# The module cache drops the executable bit, which the tests' scripts need.
cp -R "$("$go" list -m -f '{{.Dir}}' "$module")" source
chmod -R u+wx source
cd source
mapfile -t packages < <(grep -rlE --include='*_test.go' '(envtest\.|&)(Environment|Etcd)\{' ./pkg |
  xargs dirname | sort -u)
# These tests download an old control plane with its own etcd.
downloading=/aggregatedDiscovery=false
# This test also fails at random on etcd: after a conflict, the API server's finalizer drops a CRD
# from its queue.
flaky='should uninstall the CRDs'
# One package runs at a time, so that the durations of two programs can be compared.
"$go" test -vet=off -count=1 -p 1 -timeout 20m -skip "$downloading" "$@" "${packages[@]}" \
  -ginkgo.skip="$flaky"
