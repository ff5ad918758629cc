#!/bin/bash
# The machines of scripts/package-test and scripts/years-test. Each is a systemd-nspawn container that
# boots Debian 12. Their network is a bridge in a namespace of its own, without a route to the outside.
#
# Machine N has the addresses 10.0.0.N and fd00::N, and its disk is the directory $work/N.
# Root can log in from each to the others with ssh, and all share /mnt/backups.
shopt -s nullglob inherit_errexit

# A new machine finds the files of this directory in /root.
packages=dist

fail() { echo "${0##*/}: FAILED: $*" >&2 && exit 1; }
step() { echo "=== ${SECONDS}s: $*"; }

# begin ROOT ARGUMENT...: runs the script again in namespaces of its own, and makes the network there.
begin() {
	if [[ -z ${MACHINES_ISOLATED:-} ]]; then
		unshare --mount --net true || fail "this needs root, with the right to make namespaces"
		hash debootstrap systemd-nspawn ip ssh-keygen 2>/dev/null || scripts/system-packages debootstrap systemd-container iproute2 openssh-client
		if [[ ! -d $1 ]]; then
			debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,iproute2,sudo,openssh-server,openssh-client bookworm "$1.new"
			mv "$1.new" "$1"
		fi
		MACHINES_ISOLATED=1 exec unshare --mount --net "$0" "$@"
	fi
	debian=$(realpath "$1")
	work=$(mktemp -d /var/tmp/machines.XXXXXX)
	cgroups=$(findmnt -rno TARGET,FSTYPE,OPTIONS | awk -v name="${work##*/}" '$2 == "cgroup2" || /name=systemd/ { print $1 "/" name }')
	trap finish EXIT
	mount -t tmpfs tmpfs /run
	ip link add lan up type bridge
	mkdir "$work"/{running,backups,ssh}
	mount -t tmpfs -o mode=755 tmpfs "$work/backups" # The check refuses a backup on a machine's own file system.
	ssh-keygen -q -N '' -t ed25519 -f "$work/ssh/id_ed25519"
	cp "$work"/ssh/{id_ed25519.pub,authorized_keys}
	echo "* $(<"$debian/etc/ssh/ssh_host_ed25519_key.pub")" >"$work/ssh/known_hosts"
}

finish() {
	local status=$? n dir
	set +e
	for n in $(running); do
		((status == 0)) || { tail -n 5 "$work/$n.log"; on "$n" "journalctl -n 25 --no-pager"; }
	done
	for n in $(running); do cut_power "$n"; done
	for dir in $cgroups; do find "$dir" -type d -delete; done
	umount "$work/backups"
	rm -rf --one-file-system "$work"
}

running() { ls -v "$work/running"; }
init_of() { pgrep -xP "$(<"$work/running/$1")" systemd; }
has_halted() { [[ ! -e /proc/$(<"$work/running/$1")/exe ]]; }

# boot N: starts a machine. One that has no disk yet gets a fresh Debian.
boot() {
	if [[ ! -d $work/$1 ]]; then
		cp -a "$debian" "$work/$1"
		rm -f "$work/$1/etc/resolv.conf" # debootstrap copies the host's
		systemd-id128 new >"$work/$1/etc/machine-id"
		echo "m$1" >"$work/$1/etc/hostname"
		cp -aT "$work/ssh" "$work/$1/root/.ssh"
		cp "$packages"/miruvor* "$work/$1/root/"
	fi
	# The units mount /proc anew, which would show them the boot ID of the host.
	systemd-id128 --uuid new >"$work/$1/etc/boot-id"
	printf '[Service]\nBindReadOnlyPaths=/etc/boot-id:/proc/sys/kernel/random/boot_id\n' |
		install -D -m 644 /dev/stdin "$work/$1/usr/lib/systemd/system/miruvor-.service.d/boot-id.conf"
	ip netns add "m$1"
	ip link add "v$1" master lan up type veth peer eth0 netns "m$1"
	ip -n "m$1" address add "10.0.0.$1/24" dev eth0
	ip -n "m$1" address add "fd00::$1/64" dev eth0 nodad
	ip -n "m$1" link set eth0 address "$(printf '02:00:00:00:00:%02x' "$1")" up
	ip -n "m$1" link set lo up
	(
		pid=$BASHPID
		for dir in $cgroups; do mkdir -p "$dir/$pid" && echo $pid >"$dir/$pid/cgroup.procs"; done
		exec systemd-nspawn --boot --directory "$work/$1" --machine "m$1" --network-namespace-path "/run/netns/m$1" \
			--bind "$work/backups:/mnt/backups" --register=no --keep-unit --link-journal=no --resolv-conf=off --console=read-only
	) &>"$work/$1.log" </dev/null &
	echo $! >"$work/running/$1"
	eventually on "$1" 'systemctl is-active multi-user.target'
}

# new_machine N: boots a fresh machine, and installs the package.
new_machine() {
	boot "$1"
	on "$1" "$(commands_under '1. Install')" >/dev/null
}

# cut_power N: the link goes first, so that no peer sees a connection close. The host's page cache survives.
cut_power() {
	ip link delete "v$1"
	has_halted "$1" || kill -KILL "$(init_of "$1" || cat "$work/running/$1")"
	eventually has_halted "$1"
	ip netns delete "m$1"
	rm "$work/running/$1"
}

# discard N: a machine is lost with its disk.
discard() {
	cut_power "$1"
	rm -rf --one-file-system "${work:?}/$1"
}

# on N SCRIPT: runs a script as root of a machine.
on() {
	local pid
	pid=$(init_of "$1") || return
	nsenter --all --target "$pid" env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive \
		timeout 600 bash -euo pipefail -c "trap 'echo \"machine $1: failed: \$BASH_COMMAND\" >&2' ERR; cd; $2" </dev/null
}

eventually() {
	local deadline=$((SECONDS + 90)) output
	until output=$("$@" 2>&1); do
		((SECONDS < deadline)) || fail "$*: $output"
		sleep 0.5
	done
}

# commands_under HEADING: prints the first block of commands under a heading of the manual.
commands_under() {
	awk -v heading="^##+ $1" '/^##/ { under = $0 ~ heading } block && /^```/ { exit } block; under && /^```sh/ { block = 1 }' \
		docs/operations/{deploy,machines,upgrade,lost-cluster}.md
}

# follow HEADING: runs these commands where their first line says.
follow() {
	local commands n
	commands=$(commands_under "$1")
	case $commands in
	'# On machine 1'*) on 1 "$commands" ;;
	'# On each machine'*) for n in 1 2 3; do on $n "$commands"; done ;;
	*) fail "the manual has no commands under $1" ;;
	esac
}
