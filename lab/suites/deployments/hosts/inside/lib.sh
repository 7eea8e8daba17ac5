# shellcheck shell=bash
# Functions for the tests, which run as root on a disposable machine.
set -Eeuo pipefail
export HOME=/root PATH=/mnt/bin:$PATH SYSTEMD_PAGER=
cd /mnt

# Each test defines diagnose.
trap 'echo "FAILED at line $LINENO: $BASH_COMMAND"; diagnose; journalctl --sync' ERR

step() { echo "=== $SECONDS s: $*"; }

passed() {
	step ALL STEPS PASSED
	journalctl --sync
}

# run_steps FUNCTION... runs the steps of a test. In a debug shell, STEPS selects some of them.
run_steps() {
	: >/etc/resolv.conf # it was copied from the machine that built the guest
	local next
	for next in ${STEPS:-$*}; do
		step "$next"
		"$next"
	done
	passed
}

# image_name NAME prints the first name of the image in NAME.tar.
image_name() { tar -xOf "$1.tar" index.json | grep -o 'localhost/[^"]*' | uniq; }

# eventually COMMAND repeats a command until it succeeds.
eventually() {
	local deadline=$((SECONDS + 60))
	until "$@" >/run/last-output 2>&1; do
		if ((SECONDS > deadline)); then
			echo "timed out: $*: $(tail /run/last-output)"
			return 1
		fi
		sleep 2
	done
}

# prints TEXT COMMAND checks the output of a command, whatever its exit status.
prints() {
	local output
	output=$("${@:2}" 2>&1 || :)
	[[ $output != *"$1"* ]] || return 0
	echo "${*:2}: expected \"$1\", got: $output"
	return 1
}
