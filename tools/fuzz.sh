#!/usr/bin/env bash
# Runs fuzz targets one after another, and prints one line for each. Run it as
# "make suite NAME=fuzz".
#
# "go test -fuzz" instruments every dependency, and the fuzzer scans all coverage counters after
# each input. With gRPC and Pebble linked in, that scan takes far longer than a parser does. This
# script instruments only Kvorum's packages. It shares its corpus with "go test -fuzz".
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# targets prints the selected targets as DIRECTORY/NAME.
targets() {
  git grep --untracked -oE '^func Fuzz[A-Za-z0-9_]*' -- '*_test.go' | sed 's|[^/]*:func ||' |
    grep -E -- "${FUZZ:-.}" | sort |
    awk -v shard="${SHARD:-1/1}" 'BEGIN { split(shard, s, "/") } (NR - 1) % s[2] + 1 == s[1]'
}

# fuzz DIRECTORY NAME: runs a target of the compiled package. Minimization is off, because it takes
# up to a minute for each new input, and drops those whose coverage depends on timing.
fuzz() (
  cd "$1" || exit
  corpus=$($go env GOCACHE)/fuzz/$($go list .)
  TIMEFORMAT='CPU: %0U %0S'
  time "$scratch/test" -test.run '^$' -test.fuzz "^$2\$" -test.fuzztime "${FUZZTIME:-20s}" \
    -test.fuzzminimizetime 0s -test.fuzzcachedir "$corpus" ${WORKERS:+-test.parallel "$WORKERS"}
)

# only_expired: reports whether the fuzzer failed with nothing but its own time limit. Go suppresses
# that error only if the cancellation has already reached the workers' context, which is a race.
only_expired() {
  grep -qx '    context deadline exceeded' "$scratch/log" &&
    ! grep -q 'Failing input' "$scratch/log"
}

# summarize TARGET: prints the result from the log. It fails if the target was skipped, or was not
# guided by coverage.
summarize() {
  tr -d ',()' <"$scratch/log" | awk -v target="$1" '
    /^fuzz: .* new interesting: / { ran = $3; inputs = $5; if ($11 > kept) last = $3; kept = $11 }
    /^CPU: / { cpu = $2 + $3 }
    END {
      if (!inputs) exit 1
      printf "ok  %s: %d inputs in %s (CPU: %d s); %d in the corpus, the last after %s\n",
        target, inputs, ran, cpu, kept, last
    }'
}

if ! selected=$(targets) || [ -z "$selected" ]; then
  echo "no fuzz target is selected: expected FUZZ=REGEXP and SHARD=I/N" >&2
  exit 2
fi
compiled=
failed=()
for target in $selected; do
  dir=$(dirname "$target")
  if [ "$dir" != "$compiled" ]; then
    $go test -C "$dir" -c -vet=off -o "$scratch/test" \
      -gcflags 'github.com/kvorum/kvorum/...=-d=libfuzzer'
    compiled=$dir
  fi
  if ! { fuzz "$dir" "$(basename "$target")" >"$scratch/log" 2>&1 </dev/null || only_expired; } ||
    ! summarize "$target"; then
    echo "FAIL  $target"
    sed '/^fuzz: elapsed: /d' "$scratch/log"
    failed+=("$target")
  fi
done
if [ ${#failed[@]} -gt 0 ]; then
  echo "failed: ${failed[*]}" >&2
  exit 1
fi
