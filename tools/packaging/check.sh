#!/usr/bin/env bash
# Installs a package under a temporary root, runs it, upgrades and removes it, and checks the
# remaining files. The host is not modified.
#
#   tools/packaging/check.sh corelog_VERSION_ARCHITECTURE.deb
set -euo pipefail
# dpkg and useradd need directories that an ordinary user's PATH lacks.
PATH=$PATH:/usr/sbin:/sbin
package=$(realpath "${1:?which package?}")
work=$(mktemp -d)
broker=
trap '[ -z "$broker" ] || kill "$broker" 2> /dev/null || true; rm -rf "$work"' EXIT
root=$work/root

# Ownership is set only under the temporary root, so this needs no privileges.
packages() {
    fakeroot -i "$work/owners" -s "$work/owners" dpkg --root="$root" --log="$work/log" \
        --force-depends --force-script-chrootless --force-confold "$@"
}
fail() {
    echo "FAIL: $1" >&2
    exit 1
}

mkdir -p "$root/etc" "$root/var/lib/dpkg/info" "$root/var/lib/dpkg/updates" "$root/var/lib/corelog"
touch "$work/owners" "$root/var/lib/dpkg/status" "$root"/etc/{passwd,group,shadow,gshadow}
packages --install "$package"
grep -q '^corelog:' "$root/etc/passwd" || fail "there is no user for the service"

settings=$root/etc/corelog/corelog.toml
PATH=$root/usr/bin:$PATH
corelog-broker --config "$settings" --print-config | grep -q '/var/lib/corelog' || fail "the settings are not read"
mkfifo "$work/addresses"
corelog-broker --config "$settings" --data-dir "$work/data" --cores 1 --set journal.file.bytes=4MiB \
    --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 --http-listen 127.0.0.1:0 > "$work/addresses" &
broker=$!
exec 3< "$work/addresses"
read -r _ address <&3 || fail "the broker does not start"
corelog --brokers "$address" topic create packaged --partitions 2
echo record | corelog --brokers "$address" produce packaged
[ "$(corelog --brokers "$address" consume packaged --exit-at-end)" = record ] || fail "the record did not come back"
kill "$broker"
wait "$broker" || fail "the broker did not stop cleanly"
broker=

echo '# mine' >> "$settings"
touch "$root/var/lib/corelog/records"
packages --install "$package"
grep -q '# mine' "$settings" || fail "an upgrade replaced the settings"
packages --remove corelog
[ -e "$settings" ] || fail "a removal took the settings along"
[ ! -e "$root/usr/bin/corelog-broker" ] || fail "a removal left the broker"
packages --purge corelog
[ ! -e "$settings" ] || fail "a purge left the settings"
[ -e "$root/var/lib/corelog/records" ] || fail "a purge took the records along"
echo "ok: $(basename "$package")"
