"""`helm upgrade` under a verified load: to other numbers of brokers, and from the released chart."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import chart
import s3_server
from api_server import Object
from checks import TIMEOUT_S, run
from container import Host
from kubernetes import LOAD_BALANCER_ADDRESS, HookFailed, Kubernetes
from launcher import require, until
from load import PARTITIONS, TOPIC, Load
from network import GATEWAY, set_resolver
from pods import RESOLVER_OPTIONS
from rig.proxy import Proxy
from rig.verified_load import FORMAT

# The first release that has a chart.
RELEASED = "71c8515"
EXTERNAL_HOST, EXTERNAL_ADDRESS = f"broker-{{id}}.{chart.EXTERNAL_DOMAIN}", "127.0.0.10{id}"
STORE_PORT = 9000


class Release:
    """An installed chart with a topic, and the commands of its administrator."""

    def __init__(self, host: Host, manifest: str, login: Path) -> None:
        self.kubernetes = Kubernetes(host, manifest, host.directory / "secrets")
        self._login, self._client = str(login), self.kubernetes.client()
        for name in self.kubernetes.specs:
            self.kubernetes.start(name)
        self.kubernetes.wait_until_ready()
        self.corelog(f"topic create {TOPIC} --partitions {PARTITIONS} --replication-factor 3")

    def corelog(self, words: str) -> str:
        options = ("-b", chart.RELEASE, "--client-config", self._login)
        return run(*self._client.command("corelog", *options, *words.split()))

    def scale(self, values: Object, replicas: int) -> None:
        revision = self.kubernetes.api.revision
        self.kubernetes.upgrade(chart.render(values | {"replicas": replicas}))
        require(self.kubernetes.api.revision == revision, "scaling changes the pods' template")
        self.kubernetes.wait_until_ready()

    def expect_refusal(self, values: Object, replicas: int, words: str) -> None:
        before = len(self.kubernetes.running)
        try:
            self.scale(values, replicas)
        except HookFailed as failure:
            require(words in str(failure), f"{words!r} is not in: {failure}")
        require(len(self.kubernetes.running) == before, f"nothing stops a shrink to {replicas}")
        self.expect_brokers(before)

    def expect_brokers(self, count: int) -> None:
        self.corelog("cluster health --wait --timeout 2m")
        cluster = json.loads(self.corelog("cluster describe --format json"))
        brokers, members = cluster["brokers"], cluster["quorum"]["members"]
        for nodes in (brokers, members):
            require(sorted(it["id"] for it in nodes) == list(range(count)), f"there are {nodes}")
        require(sum(it["voter"] for it in members) == 3, f"not three of {members} vote")
        require(all(it["replicas"] and not it["draining"] for it in brokers), f"idle: {brokers}")

    def compare_from_outside(self, load: Load, kafka: str, native: str) -> None:
        load.stop()
        corelog = (str(self.kubernetes.host.image.usr / "bin/corelog"), "--client-config")
        read = (TOPIC, "-e", "-f", FORMAT, "-b")
        load.compare(run("kcat", "-F", self._login, "-qC", "-t", *read, kafka))
        load.compare(run(*corelog, self._login, "consume", *read, native))
        print(f"ok: clients outside read the {load.count()} records by both protocols")
        tls = ("-Xsecurity.protocol=SSL", f"-Xssl.ca.location={Path(self._login).parent}/ca.pem")
        for command in (("kcat", "-Lm3", "-b", kafka), (corelog[0], "topic", "list", "-b", native)):
            for attempt in (command, command + tls):
                ended = subprocess.run(attempt, capture_output=True, timeout=TIMEOUT_S, check=False)
                require(ended.returncode == 1, f"a client without a login gets {ended}")
        print("ok: clients outside are refused without a login")


def check_scaling(host: Host) -> None:
    """The host is outside Kubernetes: it resolves only the names of the load balancers."""
    names = {EXTERNAL_HOST.format(id=it): EXTERNAL_ADDRESS.format(id=it) for it in range(5)}
    set_resolver(host.directory, hosts=names)
    minio = os.environ.get("CORELOG_TEST_MINIO", "")
    require(minio, "the object store needs `export CORELOG_TEST_MINIO=$(.ci/minio)`")
    with s3_server.running_minio(minio) as store:
        login = chart.create_credentials(host)
        values = values_for_scaling(host, store, login)
        release = Release(host, chart.render(values), login)
        release.corelog(f"config set --topic {TOPIC} remote.storage.enable=true")
        outside = EXTERNAL_HOST.format(id=0)
        load = Load(f"{outside}:9092", login)
        load.wait_for_progress()

        for replicas in (5, 3, 5):
            if replicas == 3:
                release.expect_refusal(values | {"admin": {}}, 3, "admin.secretName")
                release.expect_refusal(values, 2, "no other broker")
                print("ok: a shrink without a login, or below the replication factor, is refused")
                release.corelog("cluster voters add 4")
                release.corelog("cluster voters remove 1")
            release.scale(values, replicas)
            if replicas == 5:
                # The controller would begin this after five minutes.
                release.corelog("topic reassign --balance --watch --yes")
                release.corelog("topic elect")
            release.expect_brokers(replicas)
            load.wait_for_progress()
            print(f"ok: {replicas} brokers; a record waited up to {load.take_longest_wait():.1f} s")

        release.compare_from_outside(load, f"{outside}:9092", f"{outside}:9190")
        urls = release.kubernetes.monitored_urls()
        require(len(urls) == 5, f"the ServiceMonitor finds {urls}")
        until("every broker has uploaded", lambda: all(map(has_uploaded, urls)), step=1)
        release.corelog(
            f"remote verify --store-config {host.directory}/secrets/store/store.properties"
        )
        print("ok: every broker is monitored, and uploads with the keys in the Secret")


def values_for_scaling(host: Host, store: s3_server.Server, login: Path) -> Object:
    Proxy((GATEWAY, STORE_PORT), lambda: (s3_server.HOST, urlsplit(store.endpoint).port or 0))
    options = (
        f"endpoint=http://{GATEWAY}:{STORE_PORT}\nallow_http=true\nregion={s3_server.REGION}\n"
        f"access_key_id={store.access_key_id}\nsecret_access_key={store.secret_access_key}\n"
    )
    chart.create_secret(host, "store", "store.properties", options)
    chart.create_secret(host, "admin", "client.properties", login.read_text())
    return {
        "admin": {"secretName": "admin"},
        "objectStore": {"secretName": "store"},
        "settings": {
            "remote.log.storage.url": f"s3://{store.bucket}/played",
            "remote.log.storage.options": "timeout=30s",
            "remote.copy.max.lag.ms": 5000,
        },
        "external": {
            "type": "LoadBalancer",
            "host": EXTERNAL_HOST,
            "annotations": {LOAD_BALANCER_ADDRESS: EXTERNAL_ADDRESS},
        },
        "env": [{"name": "CORELOG_CORES", "value": "1"}],
        "serviceAccount": {"create": True},
        "serviceMonitor": {"enabled": True},
    }


def has_uploaded(metrics_url: str) -> bool:
    lines = run("curl", "--silent", "--fail", "--noproxy", "*", metrics_url).splitlines()
    return any(
        float(it.split()[1]) for it in lines if it.startswith("corelog_remote_copy_bytes_total")
    )


def check_released_chart(host: Host) -> None:
    """The host plays a pod, because the released chart serves no client outside."""
    set_resolver(host.directory, f"nameserver {GATEWAY}\n{RESOLVER_OPTIONS}")
    old, new, archive = (host.directory / it for it in ("old", "new", "chart.tar"))
    run("git", "-C", str(chart.CHART), "archive", f"--output={archive}", RELEASED)
    shutil.unpack_archive(archive, old)
    # As with `helm upgrade --reuse-values`, which ignores the new chart's defaults.
    shutil.copytree(chart.CHART, new)
    shutil.copy(old / "values.yaml", new)

    login = chart.create_credentials(host)
    release = Release(host, chart.render({}, old), login)
    load = Load(f"{chart.RELEASE}:9092", login)
    load.wait_for_progress()
    release.kubernetes.upgrade(chart.render(chart.NODE_PORTS, new))
    release.kubernetes.replace_outdated_pods(meanwhile=load.wait_for_progress)
    release.expect_brokers(3)
    print(
        f"ok: the released chart upgrades; a record waited up to {load.take_longest_wait():.1f} s"
    )
    release.compare_from_outside(load, f"{GATEWAY}:30092", f"{GATEWAY}:31190")
