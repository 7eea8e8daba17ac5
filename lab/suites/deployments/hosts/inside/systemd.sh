#!/bin/bash
# Tests the Debian package under systemd, over three boots.
# shellcheck source=lab/suites/deployments/hosts/inside/lib.sh
. /mnt/lib.sh || exit
diagnose() { journalctl -u kvorum -n 20; }

config=/etc/kvorum/kvorum.yaml
property() { systemctl show --value --property "$1" kvorum; }
has_data() { prints hello kvorum get greeting; }
has_autopilot() { grep -qz KVORUM_AUTOPILOT=true "/proc/$(property MainPID)/environ"; }
start_over() { systemctl stop kvorum && rm -r /var/lib/kvorum{,-marker}; }
reboot_to() { echo "$1" >next && systemctl reboot; }

first_boot() {
	step install
	dpkg --install old.deb
	[[ $(property ActiveState) == inactive ]]
	systemctl enable --now kvorum
	kvorum put greeting hello
	has_autopilot

	step upgrade
	pid=$(property MainPID)
	dpkg --install new.deb
	[[ $(property MainPID) != "$pid" ]]
	has_data

	step SIGHUP
	pid=$(property MainPID)
	kill -HUP "$pid"
	has_data
	[[ $(property MainPID) == "$pid" ]]

	step crash
	kill -KILL "$pid"
	eventually prints 1 property NRestarts
	eventually has_data
	echo "log-outputs: [stderr, /var/lib/kvorum/log]" >>$config
	systemctl restart kvorum
	reboot_to second_boot
}

second_boot() {
	step after a reboot
	eventually has_data
	grep -q stopping /var/lib/kvorum/log # the shutdown was graceful

	step purge and reinstall
	dpkg --purge kvorum
	[[ $(property ActiveState) == inactive && ! -e /etc/kvorum ]]
	dpkg --install new.deb
	systemctl enable --now kvorum
	has_data
	has_autopilot

	step wal-dir
	start_over
	install -d -o kvorum /srv/wal
	echo "wal-dir: /srv/wal" >>$config
	prints failed systemctl start kvorum
	eventually prints --wal-dir journalctl -u kvorum -n 8
	prints ReadWritePaths journalctl -u kvorum -n 8
	start_over
	sed -i 's|/srv/wal|/var/lib/kvorum-wal|' $config
	systemctl start kvorum
	kvorum put greeting hello
	[[ -d /var/lib/kvorum-wal/log ]]

	start_over
	sed 's/10\.0\.0\./127.0.1./g' /usr/share/doc/kvorum/examples/one-of-three.yaml >$config
	reboot_to third_boot
}

third_boot() {
	step a boot without the peers
	eventually systemctl is-active multi-user.target
	eventually prints waiting kvorum status --timeout 1s
	[[ $(property ActiveState) == activating ]]
	passed
	systemctl poweroff
}

"$(cat next 2>/dev/null || echo first_boot)"
