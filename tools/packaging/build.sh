#!/usr/bin/env bash
# Makes a Debian package and a Docker image of the release build.
#
#   tools/packaging/build.sh [--bins DIR] [--out DIR] [deb|docker|programs|archive]...
#
# Without a name it makes the package, and the image where Docker runs. --bins takes corelog-broker,
# corelog and, if it is there, corelog-bench from a folder instead of building them; --out is where the
# package goes (.). `docker` alone compiles in a container, so it needs neither Linux nor Rust. `programs`
# puts the programs and their licences into --out. `archive` makes a .tar.gz of these.
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
top=$here/../..

bins='' out=. wanted=()
while [ $# -gt 0 ]; do
    case $1 in
    --bins) bins=${2:?--bins needs a folder} && shift ;;
    --out) out=${2:?--out needs a folder} && shift ;;
    deb | docker | programs | archive) wanted+=("$1") ;;
    *) sed -n '2,/^set/{/^set/d;s/^# \{0,1\}//p}' "$0" >&2 && exit 2 ;;
    esac
    shift
done
if [ ${#wanted[@]} -eq 0 ]; then
    wanted=(deb)
    if docker info > /dev/null 2>&1; then
        wanted+=(docker)
    else
        echo "no image: Docker does not run here"
    fi
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
programs=$work/programs
packages=(corelog-broker corelog) features=()
if [[ -z $bins || -e $bins/corelog-bench || " ${wanted[*]} " == *" archive "* ]]; then
    packages+=(corelog-bench) features=(--features=corelog-bench/kafka-zstd)
fi
if [ -z "$bins" ] && [ "${wanted[*]}" != docker ]; then
    # In separate calls, librdkafka's features of zstd would have the broker's crates compiled twice.
    (cd "$top" && cargo build --release --locked "${packages[@]/#/--package=}" "${features[@]}")
    bins=${CARGO_TARGET_DIR:-$top/target}/release
fi
if [ -n "$bins" ]; then
    version=$("$bins/corelog-broker" --version | awk '{ print $2 }')
    mkdir "$programs"
    for name in "${packages[@]}"; do
        # Keep the symbols, for backtraces.
        strip --strip-debug -o "$programs/$name" "$bins/$name"
    done
    cp "$here/debian/copyright" "$programs"
    "$here/notices.py" "${packages[@]}" "${features[@]}" > "$programs/third-party-notices"
else
    version=$(awk -F '"' '/^version = / { print $2; exit }' "$top/Cargo.toml")
fi

# The packages of the shared libraries that the binaries need. A build for musl needs none.
libraries() {
    local glibc
    glibc=$(objdump -p "$programs"/corelog* | sed -n 's/.*GLIBC_\([0-9]\)/\1/p' | sort -uV | tail -n 1)
    [ -z "$glibc" ] || echo "libc6 (>= $glibc), libgcc-s1, "
}

deb() {
    local root=$work/deb architecture build
    local maintainer="Corelog maintainers <maintainers@corelog.invalid>"
    # Each build gets a higher version, or apt would keep the older one.
    build=$version+$(date -u +%Y%m%d.%H%M%S)
    architecture=$(dpkg --print-architecture)
    install -D -t "$root/usr/bin" "$programs"/corelog*
    install -D -m 0644 "$here/corelog.toml" "$root/etc/corelog/corelog.toml"
    install -D -m 0644 -t "$root/usr/lib/systemd/system" "$here"/corelog{,-mirror}.service
    install -D -m 0644 -t "$root/usr/share/doc/corelog" \
        "$here/grafana.json" "$here/alerts.yml" "$programs"/{copyright,third-party-notices}
    # The pages keep their paths, so that the links between them work.
    (cd "$top" && cp --parents --recursive --no-preserve=mode README.md ARCHITECTURE.md {bench,broker,protocol}/docs \
        bench/*.md bench/results/*.svg bench/workloads \
        tools/README.md tools/*/README.md tools/console/overview.png "$root/usr/share/doc/corelog")
    gzip -9n > "$root/usr/share/doc/corelog/changelog.gz" << CHANGELOG
corelog ($build) unstable; urgency=medium

  * Package $("$bins/corelog-broker" --version).

 -- $maintainer  $(date -uR)
CHANGELOG
    install -D -m 0644 "$here/debian/lintian-overrides" "$root/usr/share/lintian/overrides/corelog"
    install -D -m 0644 -t "$root/usr/share/man/man1" "$here/corelog-broker.1"
    [ ! -e "$programs/corelog-bench" ] || install -m 0644 -t "$root/usr/share/man/man1" "$here/corelog-bench.1"
    "$bins/corelog" man "$root/usr/share/man/man1"
    gzip -9n "$root"/usr/share/man/man1/*
    mkdir -p "$root/usr/share/bash-completion/completions"
    "$bins/corelog" completion bash > "$root/usr/share/bash-completion/completions/corelog"
    install -D -t "$root/DEBIAN" "$here"/debian/{postinst,prerm,postrm}
    (cd "$root" && find usr -type f -exec md5sum {} + | sort -k 2 > DEBIAN/md5sums)
    echo /etc/corelog/corelog.toml > "$root/DEBIAN/conffiles"
    cat > "$root/DEBIAN/control" << CONTROL
Package: corelog
Version: $build
Architecture: $architecture
Maintainer: $maintainer
Section: net
Priority: optional
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f 1)
Depends: $(libraries)passwd
Recommends: ca-certificates
Description: log broker that speaks Kafka's protocol
 A durable, partitioned log in which each CPU core owns its partitions:
 io_uring, direct I/O, no page cache. Kafka's clients connect to it as they do
 to Kafka.
CONTROL
    mkdir -p "$out"
    # `apt install ./corelog_*.deb` must match only one file.
    rm -f "$out"/corelog_*_"$architecture".deb
    local package=$out/corelog_${build}_$architecture.deb
    dpkg-deb --root-owner-group --build "$root" "$package"
}

archive() {
    local name
    name=corelog-$version-$(uname -m)-linux
    cp --recursive "$programs" "$work/$name"
    cp "$top/LICENSE" "$work/$name"
    mkdir -p "$out"
    tar --create --gzip --file "$out/$name.tar.gz" --owner 0 --group 0 --sort name --directory "$work" "$name"
}

# The commit and its date for `--version`, because .git is not copied into the container.
revision() (
    cd "$top"
    git ls-files --error-unmatch Cargo.toml > /dev/null 2>&1 || exit 0
    changes=$(git status --porcelain)
    git log -1 --abbrev=12 --date=short --format="%h${changes:+-dirty} %cd"
)

docker_image() {
    if [ -n "$bins" ]; then
        # Docker 20.10 has no --build-context, so the stage `programs` is replaced in a copy of the Dockerfile.
        local context=$work/context last_stage
        mkdir -p "$context/tools"
        cp --recursive "$here" "$context/tools"
        cp --recursive "$programs" "$context"
        last_stage=$(awk '/^FROM / { line = NR } END { print line }' "$here/Dockerfile")
        {
            printf 'FROM scratch AS programs\nCOPY programs /\n'
            tail --lines "+$last_stage" "$here/Dockerfile"
        } > "$context/Dockerfile"
        docker build --tag "corelog:$version" "$context"
    else
        # The cache mounts need BuildKit, which is the default only from Docker 23.
        DOCKER_BUILDKIT=1 docker build --file "$here/Dockerfile" --tag "corelog:$version" \
            --build-arg "BUILT_REVISION=$(revision)" "$top"
    fi
    # The image's C library may be older than this machine's.
    docker run --rm "corelog:$version" --version
}

for what in "${wanted[@]}"; do
    case $what in
    deb) deb ;;
    archive) archive ;;
    docker) docker_image ;;
    programs) mkdir -p "$out" && cp "$programs"/* "$out" ;;
    esac
done
