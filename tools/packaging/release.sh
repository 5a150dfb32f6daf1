#!/usr/bin/env bash
# Makes the files of a release for this machine's architecture: an archive of the three programs, the
# Debian package, and their checksums. It publishes nothing.
#
#   tools/packaging/release.sh [--bins DIR] [--tag vVERSION] OUT
#
# OUT is a new or empty folder. --bins takes the programs from a folder instead of building them.
# --tag fails unless the tag names the version in Cargo.toml.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=$(awk -F '"' '/^version = / { print $2; exit }' "$here/../../Cargo.toml")

usage() {
    sed -n '2,/^set/{/^set/d;s/^# \{0,1\}//p}' "$0" >&2
    exit 2
}
fail() {
    echo "release.sh: $1" >&2
    exit 1
}

bins='' tag=v$version
while [ $# -gt 1 ]; do
    case $1 in
    --bins) bins=$2 ;;
    --tag) tag=$2 ;;
    *) usage ;;
    esac
    shift 2
done
[[ $# = 1 && $1 != -* ]] || usage
out=$1
[ "$tag" = "v$version" ] || fail "the tag is $tag, but Cargo.toml has $version: change the version, or tag v$version"
mkdir -p "$out"
[ -z "$(ls -A "$out")" ] || fail "$out has files that would become part of the release: name an empty folder"

"$here/build.sh" ${bins:+--bins "$bins"} --out "$out" archive deb

unpacked=$(mktemp -d)
trap 'rm -rf "$unpacked"' EXIT
tar --extract --strip-components 1 --directory "$unpacked" --file "$out"/*.tar.gz
for name in corelog-broker corelog corelog-bench; do
    found=$("$unpacked/$name" --version)
    [[ "$found " == "$name $version "* ]] || fail "the archive has $found, not $version: build it from this checkout"
done

cd "$out"
sha256sum corelog* | tee "SHA256SUMS-$(uname -m)"
