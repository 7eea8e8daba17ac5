#!/bin/sh
# Runs after the package is removed. The data directory is kept, even on purge, because it may be
# the last copy.
case "$1" in
purge | 0) rm -f "$DPKG_ROOT/etc/kvorum/kvorum.env" ;; # written by the first installation
esac
[ -z "$DPKG_ROOT" ] || exit 0
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || :
fi
case "$1" in
purge | 0) # dpkg or rpm
	if [ -d /var/lib/kvorum ]; then
		echo "kvorum: /var/lib/kvorum was kept; delete it if you no longer need the data"
	fi
	;;
esac
