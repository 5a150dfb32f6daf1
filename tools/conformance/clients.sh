# Sourced by `run.sh`: installs each client under $clients, and runs it.
#
# These checks run only when named, as in `run.sh --only java-4 --checks verified-load`:
# - `verified-load` (`java-4`): Every record is read at its acknowledged offset, in order for its key, while
#   three brokers are each killed twice.
# - `leader-changes` (`sarama-1.43`): Every acknowledged record survives ten leader changes. Sends may fail.
# - `compacted-after-restarts` (`kafka-go`): The client reads a topic that was compacted after four restarts.
# - `tiered-reads` (`java-4`, `confluent-kafka`): Both isolation levels read transactions that span the object
#   store and the disk.
# - `tiered-get-offsets`, `tiered-delete-records` (`kafka-tools`): The tools find offsets and delete records
#   in both tiers.
#
# To add a client:
# 1. Write a program on its language's shared checks, such as `python/checks.py`. It takes its name and the
#    bootstrap address, and prints `version CLIENT VERSION` and a line per check. The environment has the
#    counts `BROKERS`, `REPLICAS` and `NODES`, and the prefixes `CHECKS`.
# 2. In this file, add functions to install and run it, and its name to `all`.
# 3. Add its name to `python/table.py`.

all=(kcat confluent-kafka kafka-python-3 platformatic kafkajs kafka-python-2 aiokafka
    franz-go sarama sarama-1.43 kafka-go java-4 java-3 java-2 kafka-tools kafka-streams kafka-connect spring-kafka
    exchange-with-kafka rdkafka)
# Clients whose checks are compiled here, in the order of `all`.
compiled=(franz-go sarama sarama-1.43 kafka-go java-4 java-3 java-2 kafka-tools kafka-streams kafka-connect spring-kafka
    exchange-with-kafka rdkafka)
# Clients that install and run quickly.
quick=(confluent-kafka kafkajs franz-go sarama sarama-1.43 kafka-go)
# Clients that `--security` checks.
secured=(kcat confluent-kafka kafka-python-3 kafkajs franz-go java-4 kafka-tools)
# Clients that `--share-groups` checks.
sharing=(confluent-kafka franz-go java-4)
# Timeout for one client.
client_seconds=900

# --- Each function installs a client, or fails. What is there from an earlier run is kept.

# Fails where the machine has no such command.
needs() {
    command -v "$1" >/dev/null || {
        echo "there is no $1"
        return 1
    }
}

# The checks in Python need it, too.
python_folder() {
    local version
    version=$(python3 --version) || return 1
    [ "$(cat "$clients/venv/.done" 2>/dev/null)" != "$version" ] || return 0
    python3 -m venv --clear "$clients/venv" && echo "$version" >"$clients/venv/.done"
}

# Installs PyPI packages in a separate directory, so that two versions of a client can coexist.
# A wheel fits only one version of Python.
from_pypi() {
    local folder=$clients/$1 wanted && shift
    python_folder || return 1
    wanted="$(cat "$clients/venv/.done") $*"
    [ "$(cat "$folder/.done" 2>/dev/null)" != "$wanted" ] || return 0
    rm -rf "$folder"
    "$clients/venv/bin/pip" install --quiet --retries 1 --disable-pip-version-check --only-binary :all: \
        --target "$folder" "$@" && echo "$wanted" >"$folder/.done"
}

# Compression libraries for kafka-python and aiokafka.
codecs=(python-snappy==0.7.3 cramjam==2.16.0 lz4==4.4.5 zstandard==0.26.0 xxhash==4.1.0)

install_confluent-kafka() { from_pypi confluent-kafka confluent-kafka==2.16.2; }
install_kafka-python-3() { from_pypi kafka-python-3 kafka-python==3.0.13 "${codecs[@]}"; }
install_kafka-python-2() { from_pypi kafka-python-2 kafka-python==2.3.3 "${codecs[@]}"; }
install_aiokafka() { from_pypi aiokafka aiokafka==0.15.0 cramjam==2.16.0; }

# Uses the system's kcat, or unpacks Debian's package.
install_kcat() {
    python_folder || return 1
    [ ! -e "$clients/kcat/command" ] || return 0
    mkdir -p "$clients/kcat"
    if command -v kcat >"$clients/kcat/command"; then
        return 0
    fi
    rm "$clients/kcat/command"
    local apt=$work/apt
    mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial"
    local options=(-qq -o "Dir::State::lists=$apt/lists" -o "Dir::Cache=$apt/cache" -o Debug::NoLocking=1
        -o APT::Sandbox::User= -o Acquire::Retries=1)
    apt-get "${options[@]}" update &&
        { apt-get "${options[@]}" --download-only --yes --no-install-recommends install kcat=1.7.1-2 ||
            apt-get "${options[@]}" --download-only --yes --no-install-recommends install kcat; } || return 1
    local package
    for package in "$apt"/cache/archives/*.deb; do
        dpkg-deb --extract "$package" "$clients/kcat/root" || return 1
    done
    # Debian has one library directory per architecture.
    local libraries
    libraries=$(dirname "$(find "$clients/kcat/root" -name 'librdkafka.so.1' | head -n 1)")
    printf '#!/bin/sh\nLD_LIBRARY_PATH=%s exec %s "$@"\n' "$libraries" "$clients/kcat/root/usr/bin/kcat" >"$clients/kcat/kcat"
    chmod +x "$clients/kcat/kcat" && "$clients/kcat/kcat" -V >"$work/kcat.version" && echo "$clients/kcat/kcat" >"$clients/kcat/command"
}

# Both clients of Node.
install_node() {
    command node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || {
        echo "there is no Node.js 26 or newer"
        return 1
    }
    ! cmp -s "$here/node/package-lock.json" "$clients/node/.done" || return 0
    rm -rf "$clients/node"
    mkdir -p "$clients/node" && cp "$here"/node/package*.json "$clients/node" &&
        (cd "$clients/node" && npm ci --silent --no-audit --no-fund --ignore-scripts) &&
        cp "$here/node/package-lock.json" "$clients/node/.done"
}
install_kafkajs() { install_node; }
install_platformatic() { install_node; }

# Builds a self-contained Go binary, using Go's own caches. A failed download skips the client; a
# compile error fails its checks.
install_go() {
    local client=$1 program=$2 modules=${3:-go.mod}
    needs go || return 1
    (
        cd "$here/go" && go mod download -modfile="$modules" || exit 1
        rm -f "$clients/go/$client"
        nice -n 10 go build -modfile="$modules" -o "$clients/go/$client" "./$program" || cat "$work/install-$client" >&3
    )
}
install_franz-go() {
    case $suite in
    security) install_go franz-go-login login ;;
    share-groups)
        install_go franz-go-share-worker share_worker &&
            go test -C "$here/go" -vet=off -c -o "$clients/go/franz-go-tests" github.com/twmb/franz-go/pkg/kgo
        ;;
    *) install_go franz-go franz ;;
    esac
}
install_sarama() { install_go sarama sarama; }
install_sarama-1.43() { install_go sarama-1.43 sarama sarama-1.43.mod; }
install_kafka-go() { install_go kafka-go segmentio; }

# Fetches the jars of a java/pom.xml profile into a directory of that name, and compiles the checks
# against them.
install_java() {
    local client=$1 profile=$2 jars=$clients/$2 sources=("${@:3}")
    needs javac && needs mvn || return 1
    if ! cmp -s "$here/java/pom.xml" "$jars/.done"; then
        rm -rf "$jars"
        mvn --batch-mode --quiet --file "$here/java/pom.xml" --activate-profiles "$profile" \
            dependency:copy-dependencies "-DoutputDirectory=$jars" || return 1
        cp "$here/java/pom.xml" "$jars/.done"
    fi
    rm -rf "${clients:?}/$client"
    nice -n 10 javac -nowarn -d "$clients/$client" -cp "$jars/*" -sourcepath "$here/java" "${sources[@]/#/$here/java/}" ||
        cat "$work/install-$client" >&3
}
install_java-4() { install_java java-4 kafka-4 Client4.java Login.java ShareWorker.java; }
install_java-3() { install_java java-3 client-3 Client3.java; }
install_java-2() { install_java java-2 client-2 Client2.java; }
install_kafka-tools() { install_java kafka-tools kafka-4 Tools.java KafkaBroker.java Login.java; }
install_kafka-streams() { install_java kafka-streams kafka-4 Streams.java; }
install_kafka-connect() { install_java kafka-connect connect Connect.java; }
install_spring-kafka() { install_java spring-kafka spring Spring.java; }
install_exchange-with-kafka() { install_java exchange-with-kafka kafka-4 Migration.java KafkaBroker.java; }

# Compiling librdkafka takes minutes, and must not slow down the other clients. A failed download
# skips the client; a compile error fails its checks.
install_rdkafka() {
    local options=(--quiet --locked --manifest-path "$here/rdkafka/Cargo.toml")
    cargo fetch "${options[@]}" || return 1
    rm -f "$clients/rdkafka/debug/corelog-conformance-rdkafka"
    nice -n 10 cargo build "${options[@]}" --target-dir "$clients/rdkafka" || cat "$work/install-rdkafka" >&3
}

# Installs a client and records the reason if that fails.
install() {
    "install_$1" 3>&2 >"$work/install-$1" 2>&1 && return 0
    {
        echo "could not be installed:"
        tail -n 3 "$work/install-$1"
    } | tr '\n' ' ' | cut -c 1-300 >"$work/skipped/$1"
    return 1
}

# --- Running

python() {
    local folder=$1 && shift
    PYTHONPATH=$clients/$folder:$here/../../broker/tests \
        timeout --foreground -k 5 "$client_seconds" "$clients/venv/bin/python" "$@"
}

node() {
    cp "$here"/node/*.mjs "$clients/node"
    timeout --foreground -k 5 "$client_seconds" node "$clients/node/$1" "${@:2}"
}

run_kcat() { KCAT=$(cat "$clients/kcat/command") python none "$here/python/kcat.py" "$@"; }
run_confluent-kafka() { python confluent-kafka "$here/python/confluent.py" "$@"; }
run_kafka-python-3() { python kafka-python-3 "$here/python/kafka_python.py" "$@"; }
run_kafka-python-2() { python kafka-python-2 "$here/python/kafka_python.py" "$@"; }
run_aiokafka() { python aiokafka "$here/python/aiokafka_client.py" "$@"; }
run_kafkajs() { node kafkajs.mjs "$@"; }
run_platformatic() { node platformatic.mjs "$@"; }
run_rdkafka() { timeout --foreground -k 5 "$client_seconds" "$clients/rdkafka/debug/corelog-conformance-rdkafka" "$@"; }

go_program() { timeout --foreground -k 5 "$client_seconds" "$clients/go/$1" "$@"; }
run_franz-go() { go_program "$@"; }
run_sarama() { go_program "$@"; }
run_sarama-1.43() { go_program "$@"; }
run_kafka-go() { go_program "$@"; }

java_program() {
    local profile=$1 program=$2 client=$3
    timeout --foreground -k 5 "$client_seconds" java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 \
        "-Djava.io.tmpdir=$TMPDIR" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
        -cp "$clients/$client:$clients/$profile/*" "$program" "${@:3}"
}
run_java-4() { java_program kafka-4 Client4 "$@"; }
run_java-3() { java_program client-3 Client3 "$@"; }
run_java-2() { java_program client-2 Client2 "$@"; }
run_kafka-tools() { java_program kafka-4 Tools "$@"; }
run_kafka-streams() { java_program kafka-4 Streams "$@"; }
run_kafka-connect() { java_program connect Connect "$@"; }
run_spring-kafka() { java_program spring Spring "$@"; }
run_exchange-with-kafka() { java_program kafka-4 Migration "$@"; }

run_security() {
    [ ! -d "$clients/node" ] || cp "$here/node/login.mjs" "$clients/node"
    CLIENTS=$clients python3 "$here/security" "$@"
}

run_share-groups() { CLIENTS=$clients python3 "$here/share_groups" "$@"; }

run_real-lines() {
    if installed kcat; then
        KCAT=$(cat "$clients/kcat/command") python none "$here/python/real_lines.py" "$@"
    else
        python confluent-kafka "$here/python/real_lines.py" "$@"
    fi
}
