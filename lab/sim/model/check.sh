#!/usr/bin/env bash
# Checks witness.pml and witnesscopy.pml with Spin. It needs the programs spin and cc.
#
#   check.sh          the default bounds and all traps (about 100 CPU-seconds)
#   check.sh quick    small bounds and all traps (seconds)
#   check.sh FLAG...  one configuration, such as: -DTWO -DTERMS=4 -DENTRIES=3 -DTRAP=LOW_MARK
#
# In the last form, the steps of a counterexample are printed.
set -euo pipefail
models=$(cd "$(dirname "$0")" && pwd)
model=witness.pml
command -v spin >/dev/null || { echo "spin is not installed: apt install spin" >&2; exit 2; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cp "$models"/*.pml .

# search OPTIMIZATION FLAG...: explores the state space, and sets states and violated. It fails if
# the search ends without either a counterexample or a complete result.
search() {
  local optimization=$1
  shift
  spin "$@" -a "$model" >/dev/null
  cc "$optimization" -w -DSAFETY -DNOREDUCE -DMEMLIM="${MODEL_MEMORY_MB:-4000}" -o pan pan.c
  ./pan -E -m100000 -w22 >result || true
  states=$(awk '/states, stored/ { printf "%d", $1 }' result)
  violated=$(sed -n 's/^pan:1: assertion violated \([a-z_]*\).*/\1/p' result)
  if [ -z "$violated" ] &&
    { ! grep -q 'errors: 0' result || grep -qE 'not completed|too small' result; }; then
    cat result
    echo "FAILED: the search with $* is incomplete" >&2
    exit 1
  fi
}

# holds CLUSTER TERMS ENTRIES [FLAG]: no property may be violated.
holds() {
  local flags=("-D$1" "-DTERMS=$2" "-DENTRIES=$3" "${@:4}")
  search "$optimization" "${flags[@]}"
  if [ -n "$violated" ]; then
    echo "FAILED: $violated is violated; to see how, run: $0 ${flags[*]}" >&2
    exit 1
  fi
  printf 'ok    %-22s %d terms, %d entries: %9d states %s\n' "${@:1:3}" "$states" "${4:-}"
}

# catches TRAP [FLAG]: the trap must violate a property, and holds must have passed with
# the same bounds and flags.
catches() {
  search -O0 -DTWO -DTERMS=2 -DENTRIES=2 "-DTRAP=$1" "${@:2}"
  if [ -z "$violated" ]; then
    echo "FAILED: trap $1 has no counterexample" >&2
    exit 1
  fi
  printf 'trap  %-22s violates %s\n' "$1" "$violated"
}

optimization=-O2
case ${1:-} in
-*)
  search -O2 "$@"
  [ -n "$violated" ] || { echo "ok: $states states"; exit 0; }
  spin "$@" -t -T witness.pml | grep '^member [0-9]'
  echo "$violated is violated"
  exit 1
  ;;
quick)
  optimization=-O0
  ;;
'')
  holds TWO 3 3 -DWIPE
  holds TWO 3 2 -DCHECKS
  holds TWO 3 2 -DREVERT_BESIDE_PEER
  holds TWO 3 2 -DREVERT_ALONE
  holds TWO_PLUS_TWO 2 2
  holds ADD_AND_REMOVE_WITNESS 3 4
  holds REPLACE_WITNESS 2 4 -DCHANGES_ONLY
  holds SHRINK 3 4 -DCHANGES_ONLY
  holds REPLACE_MEMBER 2 4 -DCHANGES_ONLY
  holds GROW 2 4 -DCHANGES_ONLY
  holds RESUME_ON_PROMOTION 3 4 -DCHANGES_ONLY
  holds RESUME_ON_REMOVAL 2 4 -DCHANGES_ONLY
  ;;
*)
  echo "usage: $0 [quick | FLAG...]" >&2
  exit 2
  ;;
esac
holds TWO 2 2 -DWIPE
catches WIPED_IS_EXEMPT -DWIPE
holds TWO 2 2
for name in COUNT_UNSYNCED UNKNOWN_IS_ENGAGED READ_UNENGAGED PEER_TAKES_OVER UNCONDITIONAL_WRITE \
  RECREATE ROLLBACK COUNT_WHILE_RELEASING ENGAGE_WITHOUT_WRITE LOW_MARK; do
  catches "$name"
done
holds TWO 2 2 -DREVERT_BESIDE_PEER
catches IGNORE_PEER -DREVERT_BESIDE_PEER
holds TWO 2 2 -DREVERT_ALONE # includes -DCHECKS
catches CHECK_KEEPS_MARK -DREVERT_ALONE
holds TWO 2 2 -DCHECKS
catches CHECK_ENGAGES -DCHECKS
catches CHECK_RELEASES -DCHECKS

model=witnesscopy.pml
search -O0 -DCOPY
if [ -n "$violated" ]; then
  echo "FAILED: $violated is violated in $model" >&2
  exit 1
fi
printf 'ok    %-42s %9d states\n' "$model" "$states"
for name in TRUST_LOAD SEQUENCE_ONLY CHECK_ONLY_READS; do
  catches "$name" -DCOPY
done
