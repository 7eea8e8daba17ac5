#!/bin/bash
# Runs the manual's commands for the example cluster on three nested machines with the package. They
# share this machine's network, so their addresses are on loopback.
# shellcheck source=lab/suites/deployments/hosts/inside/lib.sh
. /mnt/lib.sh || exit
diagnose() { journalctl -n 20 && ssh 1 journalctl -u kvorum -n 20; }

# A machine is named after the last part of its address.
ssh() {
	local leader
	leader=$(machinectl show --value --property Leader "m${1##*.}") &&
		nsenter --all --target "$leader" sh -c "cd /root && ${*:2}"
}
scp() {
	local host=${3%:}
	cp -r "$2" "/machines/${host##*.}/root"
}
# shellcheck disable=SC2029 # the arguments are the remote command
each() { for i in 1 2 3; do ssh $i "$@"; done; }

# block PAGE HEADING prints the first commands of a section.
block() { sed -n "/^## $2/,/^\`\`\`\$/p" "$1" | sed '1,/^```sh/d; $d; s/10\.0\.0\./127.0.1./g'; }
install_all() { eval "$(kvorum init prod "$@" | grep ' scp ')"; }

step boot three machines
dpkg --install new.deb
mkdir backup
for i in 1 2 3; do
	mkdir -p /machines/$i/root
	cp -al /usr /machines/$i
	cp -a /etc /var /bin /sbin /lib* /machines/$i
	rm /machines/$i/etc/systemd/system/{,*/}test.service
	systemd-id128 new >/machines/$i/etc/machine-id
	systemd-run --property Delegate=yes systemd-nspawn --boot --keep-unit --machine m$i \
		--directory /machines/$i --bind /mnt/backup
	eventually ssh $i systemctl is-active multi-user.target
done

step an address of another machine
kvorum init wrong a=192.0.2.1 >/dev/null
scp -r wrong/a 1:
output=$(ssh 1 sh a/install.sh 2>&1) && false
prints 'cannot listen on https://192.0.2.1' echo "$output"
prints disabled ssh 1 systemctl is-enabled kvorum

step the example cluster
commands=$(block clustering.md 'Example cluster')
(($(wc -l <<<"${commands//&&/$'\n'}") <= 10))
eval "$commands"
kvorum put greeting hello
each '. /etc/kvorum/admin.env && kvorum archive verify /mnt/backup/kvorum'

step a client
eval "$(block tls.md 'Client certificates')"
kvorum get greeting --cert prod/clients/kube-apiserver.crt --key prod/clients/kube-apiserver.key

step a revocation
kvorum init prod --client app >/dev/null
cp prod/clients/app.{crt,key} prod/clients/kube-apiserver.{crt,key} ~
kvorum user add app --no-password
kvorum user grant-role app root
# read_as USER MACHINE uses the files that the client was given.
read_as() { kvorum get greeting --cert ~/"$1.crt" --key ~/"$1.key" --endpoints "127.0.1.$2:2379"; }
for i in 1 2 3; do prints hello read_as app $i; done
steps=$(kvorum init prod --remove app)
prints 'until you install one of the members' echo "$steps"
prints 'accepts revoked certificates' kvorum check production
eval "$(grep -m 1 ' scp ' <<<"$steps")"
eventually kvorum check production
for i in 1 2 3; do
	output=$(read_as app $i 2>&1) && false
	prints 'rejected the client certificate' echo "$output"
	prints hello read_as kube-apiserver $i
done

step the wrong machine
scp -r prod/b 1:
prints 'already has member a' ssh 1 sh b/install.sh

step a renewal under writes
ssh 1 'echo "zone: edited" >>/etc/kvorum/kvorum.yaml'
until [[ -e renewed ]]; do kvorum put counter $((++i)) >/dev/null; done &
install_all --renew
touch renewed
wait $!
cmp prod/a/peer.crt /machines/1/etc/kvorum/peer.crt
ssh 1 grep edited /etc/kvorum/kvorum.yaml

step switched off past the expiry
each systemctl stop kvorum
install_all --renew --valid-for 1ms
each systemctl start --no-block kvorum
eventually prints expired ssh 1 journalctl -u kvorum
install_all --renew
eventually kvorum check production
prints hello kvorum get greeting

step a changed setting
install_all --memory-budget 1GiB
prints 'change memory-budget: 2GiB -> 1GiB' ssh 1 sh a/install.sh
ssh 1 'sh a/install.sh --force && systemctl restart kvorum'
ssh 1 grep edited /etc/kvorum/kvorum.yaml
eventually prints settings_differ kvorum check production

step "a remedy runs as the service's user"
ssh 2 'cp /etc/kvorum/archive.key /etc/kvorum/only-root.key
	echo "archive-key: /etc/kvorum/only-root.key" >>/etc/kvorum/kvorum.yaml'
remedy=$(kvorum check production | sed -n 's/^ *run on b: //p') || :
prints 'permission denied' ssh 2 "$remedy"
ssh 2 "sed -i /only-root/d /etc/kvorum/kvorum.yaml"

step a removed member returns
eventually kvorum member remove c
kvorum init prod --remove c >/dev/null
eventually prints inactive ssh 3 systemctl is-active kvorum
prints 'kvorum set-aside /var/lib/kvorum/data' install_all c=127.0.1.3
ssh 3 'kvorum set-aside /var/lib/kvorum/data --config-file /etc/kvorum/kvorum.yaml'
ssh 3 'sh c/install.sh --force && systemctl start kvorum'
kvorum status --wait

step a restore onto new addresses
each 'systemctl disable --now kvorum && rm -r /etc/kvorum /var/lib/kvorum*'
steps=$(kvorum init prod --remove a --remove b --remove c a=127.0.2.1 b=127.0.2.2 c=127.0.2.3)
eval "$(grep ' scp ' <<<"$steps")"
restore=$(sed -n '/^  \. \/etc/,/chown/p' <<<"${steps/-token TOKEN/-token restored --yes}")
names=(a b c)
for i in 1 2 3; do
	# shellcheck disable=SC2029 # the argument is the remote command
	ssh $i "set -e; ${restore/NAME/${names[i - 1]}}"
done
each systemctl enable --now --no-block kvorum
# shellcheck source=/dev/null
. prod/admin.env
eventually kvorum check production
prints hello kvorum get greeting
passed
systemctl poweroff
