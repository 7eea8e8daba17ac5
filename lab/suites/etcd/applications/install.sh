#!/usr/bin/env bash
# Installs one program of the suite into a directory: install.sh NAME VERSION DIR
# It uses micromamba with conda-forge, pip, npm, Maven and cargo.
set -euo pipefail
name=$1 version=$2 dir=$3
sources=$(cd "$(dirname "$0")/testdata" && pwd)

conda() {
  local prefix=$1
  shift
  micromamba create -y -q -r "$dir/../mamba" -p "$prefix" -c conda-forge --override-channels "$@"
}

pypi() {
  python3 -m venv "$dir"
  "$dir/bin/pip" install -q --disable-pip-version-check "$@"
}

rm -rf "$dir"
mkdir -p "$(dirname "$dir")"
case $name in
  postgresql | vault | coredns | traefik | seaweedfs) conda "$dir" "$name=$version" ;;
  patroni)
    # Patroni 3 predates urllib3 2.
    urllib3=urllib3
    [[ $version != 3.* ]] || urllib3='urllib3<2'
    pypi "patroni[etcd3]==$version" psycopg2-binary==2.9.13 "$urllib3"
    ;;
  tooz) pypi "tooz==$version" etcd3gw==2.8.0 ;;
  aetcd) pypi "aetcd==$version" ;;
  etcd3)
    mkdir "$dir"
    npm install --prefix "$dir" --no-audit --no-fund --ignore-scripts "etcd3@$version"
    ;;
  jetcd)
    cp -r "$sources/java" "$dir"
    mvn -q -B -f "$dir/pom.xml" -Djetcd.version="$version" -DoutputDirectory="$dir/lib" \
      dependency:copy-dependencies
    ;;
  etcd-client)
    cp -r "$sources/rust" "$dir"
    conda "$dir/protoc" libprotobuf
    cd "$dir"
    cargo add -q --features tls "etcd-client@=$version"
    PROTOC=$dir/protoc/bin/protoc cargo build -q
    ;;
  *)
    echo "unknown program $name: see the table in applications_linux_test.go" >&2
    exit 2
    ;;
esac
