#!/usr/bin/env bash
# Starts the image with Testcontainers' Kafka modules, on a real Docker, after `build.sh docker`.
# Each program passes its broker's address to round_trip.sh, which needs kcat.
# The programs need Python 3.14, Go 1.27, Node.js 26, and Java 25 with Maven 3.10.
#
#   run.sh install DIR [LANGUAGE...]    downloads the modules into DIR, and compiles the programs
#   run.sh check DIR [LANGUAGE...]      needs no network, and pulls no image
set -euo pipefail
action=${1:?install or check}
directory=$(realpath --canonicalize-missing "${2:?a directory for the modules}")
shift 2
[ $# -gt 0 ] || set -- python go node java
cd "$(dirname "$0")"
mkdir -p "$directory"
# Both would start containers of other images.
export TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true
# Inside a container, the modules would pull an image to find the host.
export TESTCONTAINERS_HOST_OVERRIDE=localhost TESTCONTAINERS_CONNECTION_MODE=docker_host

# The module imports packaging, but does not declare it.
install_python() {
    python3 -m pip install --quiet --no-compile --target "$directory/python" testcontainers==4.16.0 packaging==26.4
}
check_python() { PYTHONPATH=$directory/python python3 -B start.py "$image"; }

install_go() { go build -o "$directory/go" .; }
check_go() { "$directory/go" "$image"; }

# With testcontainers 12.2.2 to 12.2.4, this version of the module ignores the wait strategy.
install_node() { npm install --silent --ignore-scripts --prefix "$directory" {testcontainers,@testcontainers/kafka}@12.2.0; }
check_node() { NODE_PATH=$directory/node_modules node start.cjs "$image"; }

install_java() { mvn --quiet dependency:copy-dependencies -DoutputDirectory="$directory/java"; }
check_java() { java -XX:TieredStopAtLevel=1 -cp "$directory/java/*" Start.java "$image"; }

image=${IMAGE:-$(awk '$1 == "image:" { print $2 }' ../compose.yaml)}
[ "$action" = install ] || docker image inspect "$image" > /dev/null
for language; do
    "${action}_$language"
    echo "ok: $action $language"
done
