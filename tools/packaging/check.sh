#!/usr/bin/env bash
# Installs a package, runs it, upgrades and removes it, and checks the remaining files. It needs root,
# python3, jq and kcat. The host is not modified: all happens in an overlay of its root file system, with
# processes and a network of its own, and with a systemctl that only records its calls.
#
#   tools/packaging/check.sh corelog_VERSION_ARCHITECTURE.deb
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
package=$(realpath "${1:?which package?}")

fail() {
    echo "FAIL: $1" >&2
    exit 1
}

enter_overlay() {
    local root=$work/memory/root device
    mkdir "$work"/{memory,tmp,data}
    chmod 1777 "$work/tmp"
    mount -t tmpfs tmpfs "$work/memory"
    mkdir "$work"/memory/{upper,work,root}
    mount -t overlay -o "lowerdir=/,upperdir=$work/memory/upper,workdir=$work/memory/work" overlay "$root"
    mount -t proc proc "$root/proc"
    mount -t tmpfs -o mode=0755 tmpfs "$root/run"
    mount -t tmpfs -o mode=0755 tmpfs "$root/dev"
    for device in null urandom; do
        touch "$root/dev/$device"
        mount --bind "/dev/$device" "$root/dev/$device"
    done
    ln -s /proc/self/fd "$root/dev/fd"
    mkdir -p "$root/var/lib/corelog" "$root/run/systemd/system"
    mount --bind "$work/data" "$root/var/lib/corelog"
    mount --bind "$work/tmp" "$root/tmp"
    cp "$package" "$root/tmp/corelog.deb"
    ip link set lo up
    TMPDIR=/tmp chroot "$root" bash -euo pipefail -c check
}

# Makes policy-rc.d exit with the given code, runs dpkg, and prints what was done to the service.
service_calls() {
    printf '#!/bin/sh\nexit %s\n' "$1" > /usr/sbin/policy-rc.d
    chmod +x /usr/sbin/policy-rc.d
    : > /run/calls
    dpkg --force-confold --no-triggers "${@:2}" >&2 || echo "dpkg failed"
    grep -v daemon-reload /run/calls || true
}

# Runs the units' commands as their user. It uses the broker as soon as that reports that it is
# ready, and mirrors a second broker into it.
run_units() {
    python3 - "$@" << 'PYTHON'
import os, socket, subprocess, sys, time

unit, copier_unit = (dict(line.strip().split("=", 1) for line in open(it) if "=" in line) for it in sys.argv[1:])
assert unit["Type"] == "notify"
systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
systemd.bind("/run/notify")
systemd.settimeout(120)
os.chmod("/run/notify", 0o777)
broker = subprocess.Popen(
    unit["ExecStart"].split(), user=unit["User"], group=unit["User"], extra_groups=[],
    env={"NOTIFY_SOCKET": "/run/notify", "CORELOG_JOURNAL_FILE_BYTES": "4MiB"},
)
while b"READY=1" not in systemd.recv(4096):
    pass
assert os.path.exists("/var/lib/corelog/ports.json")
subprocess.run(["corelog", "topic", "create", "packaged"], check=True)

source = subprocess.Popen(
    "corelog-broker --data-dir=/tmp/source --cores=1 --set=journal.file.bytes=4MiB --listen=127.0.0.1:19190 "
    "--kafka-listen=127.0.0.1:19092 --http-listen=127.0.0.1:0".split(), stdout=subprocess.PIPE,
)
source.stdout.readline()
subprocess.run("corelog -b 127.0.0.1:19190 topic create mirrored".split(), check=True)
copier = subprocess.Popen(
    copier_unit["ExecStart"].replace("$MIRROR_OPTIONS", "--source 127.0.0.1:19092").split(),
    user=copier_unit["User"], group=copier_unit["User"], extra_groups=[], env={},
)
deadline = time.monotonic() + 120
while b"mirrored" not in subprocess.check_output(["corelog", "topic", "list"]):
    assert copier.poll() is None and time.monotonic() < deadline
    time.sleep(0.2)
for process in copier, source:
    process.terminate()
    assert process.wait() == 0

broker.terminate()
assert b"STOPPING=1" in systemd.recv(4096)
sys.exit(broker.wait())
PYTHON
}

check() {
    local allow=0 forbid=101 settings=/etc/corelog/corelog.toml
    local unit=/usr/lib/systemd/system/corelog.service
    local copier=${unit%/*}/corelog-mirror.service services="corelog.service corelog-mirror.service"
    local link=/etc/systemd/system/multi-user.target.wants/corelog.service
    PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH
    mkdir /run/bin
    printf '#!/bin/sh\necho "$*" >> /run/calls\n' > /run/bin/systemctl
    chmod +x /run/bin/systemctl
    # The host may have the package.
    dpkg --purge corelog 2> /dev/null

    [ -z "$(service_calls $allow --install /tmp/corelog.deb)" ] || fail "an installation started the service"
    [ "$(stat -c '%a %U:%G' $settings)" = "640 root:corelog" ] || fail "others can read the settings"
    if command -v systemd-analyze > /dev/null; then
        systemd-analyze verify --man=no $unit "$copier"
    fi
    dpkg-deb --extract /tmp/corelog.deb /tmp/files
    [ -s /tmp/files/usr/share/doc/corelog/broker/docs/operating.md ] || fail "the manual is missing"
    grep -q '^rustls ' /tmp/files/usr/share/doc/corelog/third-party-notices || fail "the notices are missing"
    # A build without the client refuses the address before it prints its version.
    corelog-bench --brokers=kafka://localhost:9092 --version > /dev/null || fail "the load test has no Kafka client"
    chown corelog: /var/lib/corelog
    run_units $unit "$copier" || fail "the units' commands do not serve and copy"

    echo '# mine' >> $settings
    mkdir -p "$(dirname $link)"
    ln -s $unit $link
    [ -z "$(service_calls $forbid --install /tmp/corelog.deb)" ] || fail "an upgrade ignored policy-rc.d"
    [ -z "$(service_calls $forbid --remove corelog)" ] || fail "a removal ignored policy-rc.d"
    [ "$(service_calls $allow --install /tmp/corelog.deb)" = "try-restart $services" ] ||
        fail "an upgrade did not restart the service"
    [ "$(stat -c '%a %U:%G' $settings)" = "640 root:corelog" ] || fail "an upgrade opened the settings"
    [ "$(service_calls $allow --remove corelog)" = "stop $services" ] ||
        fail "a removal did not stop the service"
    grep -q '# mine' $settings || fail "an upgrade or a removal lost the settings"
    [ ! -e /usr/bin/corelog-broker ] || fail "a removal left the broker"

    dpkg-statoverride --remove $settings
    chmod 0600 $settings
    service_calls $forbid --install /tmp/corelog.deb
    [ "$(stat -c %a $settings)" = 600 ] || fail "an upgrade changed the administrator's mode"

    dpkg --purge corelog
    [ ! -e $settings ] || fail "a purge left the settings"
    [ ! -L $link ] || fail "a purge left the service enabled"
    ! dpkg-statoverride --list '/etc/corelog*' || fail "a purge left overrides"
    [ -d /var/lib/corelog/data/packaged-0 ] || fail "a purge took the records along"
}

[ "$(id -u)" = 0 ] || fail "mounting the overlay needs root"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export here package work
export -f fail enter_overlay service_calls run_units check
unshare --mount --net --pid --fork --kill-child bash -euo pipefail -c enter_overlay
python3 -B "$here/../manual" run "$work/tmp/files/usr/bin" "$here"/../../{README.md,broker/docs/start.md}
echo "ok: $(basename "$package")"
