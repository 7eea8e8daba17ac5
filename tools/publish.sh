#!/usr/bin/env bash
# Builds a release, pushes its images and its chart to a registry, and collects its files in
# dist/release. Run it as "make publish", after logging in to the registry.
#
#   publish.sh REGISTRY [--check]   --check only validates the inputs
set -euo pipefail
cd "$(dirname "$0")/.."

fail() {
  echo "$1" >&2
  exit 1
}

# Check the inputs before the long build.
registry=${1:-}
registry=${registry%/}
# Registry clients send a name that does not start with a host to a public registry.
[[ $registry =~ ^[a-z0-9-]+([.:][a-z0-9-]+)+(/[a-z0-9._-]+)*$ ]] ||
  fail "invalid REGISTRY \"$registry\": expected HOST[:PORT][/PATH], such as registry.example.com"
version=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' internal/util/buildinfo/buildinfo.go)
grep -qxF "appVersion: $version" deploy/chart/Chart.yaml ||
  fail "the chart's appVersion is not $version: see docs/internals/releasing.md"
notes=$(awk -v version="$version" '/^## / { on = $2 == version; next } on' CHANGELOG.md)
if [ -n "${GITHUB_REF_NAME:-}" ]; then
  [ "$GITHUB_REF_NAME" = "v$version" ] ||
    fail "the tag is $GITHUB_REF_NAME, but the version is $version: see docs/internals/releasing.md"
  [ -n "$notes" ] || fail "CHANGELOG.md has no section $version: see docs/internals/releasing.md"
  # "go install" finds the kubectl plugin by this tag.
  [ -n "$(git tag --points-at HEAD --list "kubernetes/v$version")" ] ||
    fail "this commit has no tag kubernetes/v$version: see docs/internals/releasing.md"
fi
[ "${2:-}" != --check ] || exit 0

# Prepare all files before anything is pushed. Binaries of an earlier build must not be packaged.
out=dist/release
rm -rf "$out" dist/chart dist/kvorum-* dist/kvorumctl-* dist/kubectl-kvorum-* dist/etcd* dist/shell-*
make packages images ALL=1
CGO_ENABLED=0 go build -C kubernetes/chart -o "$PWD/bin/helm" helm.sh/helm/v4/cmd/helm
for tool in github.com/google/go-containerregistry/cmd/crane@v0.22.1 \
  github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0; do
  CGO_ENABLED=0 GOBIN="$PWD/bin" go install "$tool"
done
echo "$notes" >dist/release-notes.md
cp -r dist/packages "$out"
rm "$out/SHA256SUMS"
for program in dist/kvorum-* dist/kvorumctl-* dist/kubectl-kvorum-* dist/etcd*; do
  name=$(basename "$program" .exe)
  own=()
  [[ $name != *kvorum* && $name != etcdctl-* ]] || own=(-version "v$version")
  # Long package URLs would name this machine's platform instead of the program's. The workspace in
  # kubernetes/ replaces the main module with "../", which no vulnerability scanner can identify.
  bin/cyclonedx-gomod bin -json -std -noserial -notimestamp -short-purls "${own[@]}" "$program" |
    sed -E "s,([\"/])\.\./([\"@]),\1github.com/kvorum/kvorum\2,; s,\(devel\),v$version," \
      >"$out/$name-$version.cdx.json"
done
# The images with a shell contain GPL programs. The architectures share most of their sources.
mkdir dist/shell-sources
for sources in dist/shell-linux-*/sources; do
  cp "$sources"/* dist/shell-sources
done
tar -cf "$out/kvorum-shell-sources-$version.tar" -C dist shell-sources
cp -rL deploy/chart dist/chart # the chart has symbolic links to files outside it
sed "s|^image: .*|image: $registry/kvorum:$version|" deploy/chart/values.yaml >dist/chart/values.yaml
bin/helm package dist/chart --version "$version" --destination "$out"
(cd "$out" && sha256sum -- * >../SHA256SUMS && mv ../SHA256SUMS .)

# Each tag is an index of the image's architectures. crane compresses the layers, and converts the
# manifests to Docker's format, so the index has that format too.
for image in kvorum kvorum-etcd kvorum-etcd-shell kvorum-bitnami-etcd kvorum-elector; do
  manifests=()
  for archive in "$PWD/dist/images/$image-$version"-*.tar; do
    names=$(tar -xOf "$archive" manifest.json | grep -o '"localhost/[^"]*' | cut -d / -f 2-)
    manifests+=(--manifest "$archive")
  done
  for name in $names; do
    bin/crane index append --docker-empty-base "${manifests[@]}" --tag "$registry/$name"
  done
done
plain=false
case $registry in localhost:* | 127.0.0.1:*) plain=true ;; esac
bin/helm push --plain-http="$plain" "$out/kvorum-$version.tgz" "oci://$registry/charts"
