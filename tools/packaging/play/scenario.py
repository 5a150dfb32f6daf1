"""What every deployment must survive without an operator."""

import itertools
import json
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from checks import run
from deployment import Deployment
from kubernetes import Kubernetes
from launcher import require, until
from load import PARTITIONS, TOPIC, Load
from rig.verified_load import FORMAT

# Long enough for a broker to look for the others in vain.
START_GAP_S = 2


@dataclass
class Bootstrap:
    """The addresses that the documentation gives to clients in containers and on the host."""

    kafka_inside: str
    native_inside: str
    kafka_outside: str
    native_outside: str | None = None
    # How clients log in, by librdkafka's names.
    client_config: Path | None = None
    racks: tuple[str, ...] = ()


class Scenario:
    def __init__(self, deployment: Deployment, bootstrap: Bootstrap) -> None:
        self._deployment, self._bootstrap = deployment, bootstrap
        self._names = list(deployment.specs)
        self._client = deployment.client()
        file = bootstrap.client_config
        self._kcat_login = ["-F", str(file)] if file else []
        self._login = ["--client-config", str(file)] if file else []

    def play(self, *, all_orders: bool) -> None:
        orders = list(itertools.permutations(self._names))
        for order in orders if all_orders else orders[-1:]:
            self._form_cluster(order)
        self._corelog(f"topic create {TOPIC} --partitions {PARTITIONS} --replication-factor 3")
        self._check_racks_and_login()
        self._load = Load(self._bootstrap.kafka_outside, self._bootstrap.client_config)
        self._load.wait_for_progress()
        for what, disturb in (
            ("a rolling restart", self._roll),
            ("a crash, and a new address", self._move),
            ("a lost volume", self._lose_volume),
            ("all stop, and start at new addresses", self._restart_all),
        ):
            self._load.take_longest_wait()
            disturb()
            self._load.wait_for_progress()
            print(f"ok: {what}; a record waited up to {self._load.take_longest_wait():.1f} s")
        self._load.stop()
        self._compare_through_every_listener()
        self._compare_every_replica()
        print(f"ok: every listener and replica has the {self._load.count()} records")
        for name in self._names:
            self._deployment.remove(name)

    def _form_cluster(self, order: tuple[str, ...]) -> None:
        for name in list(self._deployment.running):
            self._deployment.remove(name, crash=True)
            self._deployment.delete_volumes(name)
        self._deployment.start(order[0])
        time.sleep(START_GAP_S)
        self._check_probes_without_quorum(order[0])
        for name in order[1:]:
            self._deployment.start(name)
            time.sleep(START_GAP_S)
        self._wait_until_ready()
        for name, spec in self._deployment.specs.items():
            has_data = any((it / "meta.properties").exists() for it in spec.volumes.values())
            require(has_data, f"{name} keeps its data outside its volume")
            self._deployment.running[name].check_io_engine()
        print(f"ok: a cluster forms in the order {', '.join(order)}")

    def _check_probes_without_quorum(self, name: str) -> None:
        alone = self._deployment.running[name]
        alone.check()
        if liveness := alone.spec.liveness:
            until(f"{name} is live without a quorum", lambda: liveness.passes(alone))
        if readiness := alone.spec.readiness:
            require(not readiness.passes(alone), f"{name} is ready without a quorum")

    def _check_racks_and_login(self) -> None:
        brokers = json.loads(self._corelog("cluster describe --format json"))["brokers"]
        racks = tuple(sorted(it["rack"] for it in brokers if it["rack"]))
        require(racks == self._bootstrap.racks, f"the racks are {racks}")
        if self._login:
            kcat = ("kcat", "-L", "-m", "3", "-b", self._bootstrap.kafka_outside)
            for login in ([], [*self._kcat_login, "-Xsasl.username=nobody"]):
                ended = subprocess.run([*kcat, *login], capture_output=True, check=False)
                require(ended.returncode, "a client is served without an account")

    def _roll(self) -> None:
        if isinstance(self._deployment, Kubernetes):
            self._deployment.roll_out(meanwhile=self._load.wait_for_progress)
            return
        for name in reversed(self._names):
            self._deployment.remove(name)
            self._deployment.start(name)
            self._wait_until_ready()

    def _move(self) -> None:
        self._deployment.remove(self._names[0], crash=True)
        self._deployment.start(self._names[0])
        self._wait_until_ready()

    def _lose_volume(self) -> None:
        self._deployment.remove(self._names[1], crash=True)
        self._deployment.delete_volumes(self._names[1])
        self._load.wait_for_progress()
        self._deployment.start(self._names[1])
        self._wait_until_ready()

    def _restart_all(self) -> None:
        for name in self._names:
            self._deployment.remove(name)
        for name in self._names:
            self._deployment.start(name)
        self._wait_until_ready()

    def _wait_until_ready(self) -> None:
        self._deployment.wait_until_ready()
        if not self._deployment.probes_replicas:
            self._corelog("cluster health --wait")

    def _compare_through_every_listener(self) -> None:
        bootstrap, inside = self._bootstrap, self._client.command
        kcat = ("kcat", *self._kcat_login, "-C", "-t", TOPIC, "-e", "-q", "-f", FORMAT, "-b")
        consume = (*self._login, "consume", TOPIC, "-e", "-f", FORMAT, "-b")
        self._corelog("cluster health --wait")
        self._load.compare(run(*inside(*kcat, bootstrap.kafka_inside)))
        self._load.compare(run(*inside("corelog", *consume, bootstrap.native_inside)))
        self._load.compare(run(*kcat, bootstrap.kafka_outside))
        if bootstrap.native_outside:
            corelog = str(self._deployment.host.image.usr / "bin/corelog")
            self._load.compare(run(corelog, *consume, bootstrap.native_outside))

    def _compare_every_replica(self) -> None:
        """Drains all brokers but one, which then leads every partition."""
        listed = json.loads(
            run("kcat", *self._kcat_login, "-LJ", "-b", self._bootstrap.kafka_outside)
        )
        brokers = {broker["id"] for broker in listed["brokers"]}
        require(len(brokers) == len(self._names), f"only the brokers {brokers} are listed")
        for leader in brokers:
            self._corelog(f"broker undrain {leader}")
            for other in brokers - {leader}:
                self._corelog(f"broker drain {other} --yes")
            self._load.compare(self._corelog(f"consume {TOPIC} -e -f", FORMAT))

    def _corelog(self, words: str, *more: str) -> str:
        program = ("corelog", "-b", self._bootstrap.native_inside, *words.split(), *more)
        return run(*self._client.command(*program, *self._login))
