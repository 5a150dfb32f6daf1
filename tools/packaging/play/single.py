"""One broker, as `docker run` starts it, and as Testcontainers' modules do."""

import json
import secrets
import subprocess

import seccomp
from checks import run
from container import Container, Host, Spec
from launcher import require, until
from network import serve_names
from rig.proxy import Proxy

# The variables of org.testcontainers.kafka.KafkaContainer, and of testcontainers_modules::kafka::apache.
COMMON = {
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
}
JAVA = COMMON | {
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
    "KAFKA_NODE_ID": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
}
RUST = COMMON | {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
}


def check_single_brokers(host: Host) -> None:
    serve_names(lambda _: None, cache_s=0)
    check_published_port(host)
    check_other_addresses(host)
    check_variables(host)
    check_java_module(host)
    check_rust_module(host)
    check_confluent_scripts(host)
    check_script_names(host)


def check_published_port(host: Host) -> None:
    container = start(host, unnamed(host))
    wait_for(container, "\nhttp ")
    use(container, 9092)
    container.remove(crash=False)
    print("ok: -p 9092:9092 serves the host, without io_uring")


def check_other_addresses(host: Host) -> None:
    in_network, configured = unnamed(host), unnamed(host)
    in_network.resolver_options = "nameserver 127.0.0.11\n"
    configured.arguments = ["--set=advertised.host=127.0.0.2"]
    for spec, advertised in ((in_network, None), (configured, "127.0.0.2")):
        spec.seccomp_profile = seccomp.SHIPPED
        container = start(host, spec)
        wait_for(container, "\nhttp ")
        expect_advertised(f"{container.address}:9092", f"{advertised or container.address}:9092")
        container.check_io_engine()
        unlisted = container.command("ionice")
        error = subprocess.run(unlisted, capture_output=True, text=True, check=False).stderr
        require("not implemented" in error, "the profile allows a call that it does not list")
        container.remove(crash=False)
    print("ok: a network or a setting keeps its address, and seccomp.json gives io_uring")


def check_variables(host: Host) -> None:
    spec = unnamed(host)
    spec.environment = {"KAFKA_WITH-HYPHEN": "1", "KAFKA_WITH.DOT": "2"}
    command = Container(host, spec).command(*host.image.entrypoint, "sh", "-c", "env")
    found = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    for name, value in spec.environment.items():
        require(f"{name}={value}" in found, f"a command in `sh -c` lacks the variable {name}")
    print("ok: every variable passes the entrypoint and `sh -c`")


def check_java_module(host: Host) -> None:
    """It keeps the entrypoint, and copies a script in once it knows the published port."""
    spec, script, port = unnamed(host), "/tmp/testcontainers_start.sh", 32001
    spec.environment = JAVA
    spec.arguments = ["sh", "-c", f"until [ -f {script} ]; do sleep 0.1; done; {script}"]
    container = start(host, spec)
    container.copy_in(script, start_script(port, spec.name))
    wait_for(container, "Transitioning from RECOVERY to RUNNING")
    use(container, port)
    print("ok: Testcontainers for Java")


def check_rust_module(host: Host) -> None:
    """It replaces the entrypoint, and writes its script as the image's user."""
    spec, script, port = unnamed(host), "/opt/kafka/testcontainers_start.sh", 32002
    spec.environment, spec.entrypoint = RUST, ["bash", "-c"]
    spec.arguments = [f"until [ -s {script} ]; do sleep 0.1; done; chmod 755 {script} && {script}"]
    container = start(host, spec)
    run(*container.command("sh", "-c", f"echo '{start_script(port, 'localhost')}' > {script}"))
    wait_for(container, "Kafka Server started")
    use(container, port)
    print("ok: Testcontainers for Rust")


def check_confluent_scripts(host: Host) -> None:
    """The modules for Python, Go and Node edit these as the image's user, and name a ZooKeeper."""
    spec, port = unnamed(host), 32003
    spec.environment = {
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://localhost:{port}",
        "KAFKA_BROKER_ID": "1",
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092",
        "KAFKA_ZOOKEEPER_CONNECT": "localhost:2181",
    }
    script = """cd /etc/confluent/docker; . ./bash-config; sed -i /ZOOKEEPER/d configure; echo > ensure
        echo 'kafka-storage format -t "$(kafka-storage random-uuid)" -c none' >> configure
        exec ./run"""
    spec.arguments = ["sh", "-c", script]
    container = start(host, spec)
    wait_for(container, "Formatting")
    wait_for(container, "[KafkaServer id=1] started")
    use(container, port)
    read = "kafka-console-consumer --topic tried --from-beginning --max-messages 1"
    printed = run(*container.command(*read.split(), "--bootstrap-server=localhost:9092"))
    require("one\n" in printed, f"kafka-console-consumer has printed {printed!r}")
    container.remove(crash=False)
    print("ok: Confluent's start scripts")


def check_script_names(host: Host) -> None:
    names = "topics,broker-api-versions,cluster,console-{producer,consumer},consumer-groups,storage"
    paths = "{,/opt/kafka/bin/,/opt/bitnami/kafka/bin/}{cub,kafka-{" + names + "}}{,.sh}"
    script = (
        f"for it in {paths}; do [[ $($it --no-such-flag 2>&1) = *'this script'* ]] || exit; done"
    )
    run(*Container(host, unnamed(host)).command("bash", "-c", script))
    print("ok: Kafka's scripts answer by all their names")


def start_script(port: int, name: str) -> str:
    listeners = f"PLAINTEXT://localhost:{port},BROKER://{name}:9093"
    return f"#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS={listeners}\n/etc/kafka/docker/run\n"


def unnamed(host: Host) -> Spec:
    return Spec(secrets.token_hex(6), host.image.user)


def start(host: Host, spec: Spec) -> Container:
    container = Container(host, spec)
    container.start()
    return container


def wait_for(container: Container, phrase: str) -> None:
    def is_logged() -> bool:
        container.check()
        return phrase in container.log.read_text()

    until(f"the log has {phrase!r}", is_logged)


def expect_advertised(bootstrap: str, expected: str) -> None:
    found = [it["name"] for it in json.loads(run("kcat", "-LJ", "-b", bootstrap))["brokers"]]
    require(found == [expected], f"{found} is advertised instead of {expected}")


def use(container: Container, port: int) -> None:
    """A transaction and a group, only through the published port: a Mac has no other route."""
    Proxy(("127.0.0.1", port), lambda: (container.address, 9092))
    address = f"localhost:{port}"
    expect_advertised(address, address)
    run("sh", "-c", f"echo one | kcat -b {address} -P -t tried -X transactional.id=tried")
    read = run("kcat", "-b", address, "-c1", "-Xauto.offset.reset=earliest", "-G", "group", "tried")
    require(read == "one\n", f"the group has read {read!r}")
    container.check_io_engine()
    run(*container.command(*container.host.image.health_check))
