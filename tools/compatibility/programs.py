"""Runs the three programs, on temporary directories and free ports, to see their interfaces."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from subprocess import PIPE

from interface import Entry, Interface
from launcher import Failed, Process
from outputs import add_help, add_json, add_metrics, add_settings

# Only a program that hangs takes this long.
TIMEOUT_S = 300
# How long a recorded metric or field may take to appear before it counts as removed.
APPEAR_S = 60
# Has committed, aborted and open transactions, a group's offsets and a compacted topic.
FIXTURE = Path(__file__).resolve().parents[1] / "tests/fixtures/transactions-format-2-killed.tar.gz"
BROKER_SETTINGS = "--set journal.file.bytes=4MiB"
FREE_PORTS = " ".join(f"--{it}listen 127.0.0.1:0" for it in ("", "kafka-", "http-"))
# Fields that are left out when empty, which depends on the machine or on timing.
OPTIONAL_FIELDS = (
    "corelog doctor $.findings[].mend",
    "corelog-bench $.notes",
    "corelog-bench $.throughput[].timeline_flushed_s",
    "corelog-bench $.sustained[].timeline_flushed_s",
    "corelog-bench $.sustained[].acknowledgements",
    "corelog-bench $.throughput[].acknowledgements",
    "corelog-bench $.latency[].distribution",
    "corelog-bench $.latency[].ceiling.distribution",
)


class Programs:
    """Collects the interfaces of the programs in `binaries`, working in `folder`."""

    def __init__(self, binaries: Path, folder: Path, recorded: dict[str, set[Entry]]) -> None:
        names = ("commands", "settings", "routes", "metrics", "json")
        self.found = {name: Interface() for name in names}
        self.found["json"].empty.update(OPTIONAL_FIELDS)
        self._binaries = binaries
        self._folder = folder
        self._recorded = recorded
        self._environment = {k: v for k, v in os.environ.items() if not k.startswith("CORELOG_")}
        self._environment |= {"NO_COLOR": "1", "COLUMNS": "100"}

    def read_all(self) -> None:
        for program in ("corelog", "corelog-broker", "corelog-bench"):
            self._read_help(program)
        self._read_files()
        self._read_broker()
        self._read_cluster()
        self._json("corelog-bench", "--duration 3")
        self._json("corelog-bench --verify", "--duration 3 --rate 200")

    def _read_help(self, command: str) -> None:
        for name in add_help(self.found["commands"], command, self._run(f"{command} -h").stdout):
            self._read_help(f"{command} {name}")

    def _read_files(self) -> None:
        data = self._folder / "one"
        data.mkdir()
        subprocess.run(["tar", "-xzmf", FIXTURE, "-C", data], check=True)
        self._json("corelog doctor", codes=(0, 1))
        self._json("corelog cert create", "certificates")
        self._json("corelog log verify", "one")
        for kind in ("log", "index", "timeindex", "journal", "checkpoint"):
            files = [str(it.relative_to(self._folder)) for it in data.glob(f"*/**/*.{kind}")]
            self._json("corelog log dump", "--records " + " ".join(files), codes=(0, 1))

    def _read_broker(self) -> None:
        # The defaults of Kafka's thread counts follow `--cores`.
        command = f"corelog-broker --data-dir one --cores 1 {FREE_PORTS} {BROKER_SETTINGS}"
        with self._start(command) as process:
            native, kafka, http = (process.read_line(TIMEOUT_S).split()[1] for _ in range(3))
            self._environment["CORELOG_BROKERS"] = native
            wait_until(lambda: get(http, "/ready")[0] == 200, TIMEOUT_S)
            self._read_topics()
            self._read_settings()
            self._read_transactions()
            self._read_accounts()
            self._read_groups(http)
            self._read_http(http)
            self._read_mirror(kafka)
            self._json("corelog topic delete-records", "events --before 1 --partition 0")
            self._json("corelog topic delete", "events")

    def _read_topics(self) -> None:
        self._json("corelog topic create", "events --partitions 1")
        self._json("corelog topic create", "events --if-not-exists")
        self._json("corelog config set", "--topic events retention.ms=86400000")
        self._json("corelog config get", "--topic events retention.ms")
        self._json("corelog produce", "events", stdin="value\n")
        self._json("corelog consume", "events --max-messages 1")
        self._json("corelog topic list")
        self._json("corelog topic describe", "events")
        self._json("corelog topic offsets", "events --since 0")
        self._json("corelog topic add-partitions", "events --count 2")
        self._json("corelog config unset", "--topic events retention.ms")

    def _read_settings(self) -> None:
        for owner, name in (("broker", "1"), ("topic", "events")):
            text = self._json("corelog config describe", f"--{owner} {name} --all --verbose")
            add_settings(self.found["settings"], owner, text)
        # A client that is given an unknown setting lists those that it knows.
        for role, command in (
            ("admin", "topic list"),
            ("producer", "produce events"),
            ("consumer", "consume events"),
            ("group consumer", "consume events --group readers"),
        ):
            error = self._run(f"corelog {command} -X unknown=1", codes=(1, 2)).stderr
            for names in re.findall(r"(?:[\w.]+, ){3,}[\w.]*\w", error):
                for name in names.split(", "):
                    self.found["settings"].add(f"{role} {name}")

    def _read_accounts(self) -> None:
        # The data directory is of an old release.
        self._run("corelog cluster upgrade --finalize --yes")
        self._json("corelog user create", "alice", stdin="first\n")
        self._json("corelog user password", "alice", stdin="second\n")
        self._json("corelog user list")
        self._json("corelog user delete", "alice")
        acl = "User:alice read topic events"
        self._json("corelog acl add", acl)
        self._json("corelog acl list")
        self._json("corelog acl explain", acl)
        self._json("corelog acl remove", acl)
        self._json("corelog acl mode")
        self._json("corelog quota set", "--user alice producer_byte_rate=1MiB")
        self._json("corelog quota list")
        self._json("corelog top", "--interval 100ms")
        self._json("corelog quota remove", "--user alice")

    def _read_transactions(self) -> None:
        listed = json.loads(self._json("corelog transaction list"))
        if ids := [it["transactional_id"] for it in listed if "transactional_id" in it]:
            self._json("corelog transaction describe", " ".join(ids))
        self._json("corelog transaction describe-producers", "orders")
        self._json("corelog transaction find-hanging", codes=(0, 1))

    def _read_groups(self, http: str) -> None:
        self._json("corelog group reset-offsets", "idle --topic events --to-earliest --execute")
        with self._start("corelog consume events --group readers") as process:
            process.read_line(TIMEOUT_S)
            self._json("corelog group list")
            self._json("corelog group describe", "readers idle")
            self._read_http(http)
        self._json("corelog group reset-offsets", "old --topic events --to-earliest --execute")
        self._json("corelog group delete-offsets", "old --topic events:0")
        self._json("corelog group delete", "old")
        self._run("corelog group reset-offsets app --topic events --to-earliest --execute")
        self._json("corelog streams reset", "app --yes")

    def _read_mirror(self, source: str) -> None:
        command = f"corelog-broker --data-dir copy --cores 1 {FREE_PORTS} {BROKER_SETTINGS}"
        with self._start(command) as broker:
            target = f"--brokers {broker.read_line(TIMEOUT_S).split()[1]}"
            both = f"{target} --source {source}"
            self._json("corelog mirror run --dry-run", f"{both} --topic events")
            options = "--topic events --interval 100ms --http-listen 127.0.0.1:0 --format json"
            with self._start(f"corelog mirror run {both} {options}") as copier:
                http = json.loads(copier.read_line(TIMEOUT_S))["address"]
                while (event := json.loads(copier.read_line(TIMEOUT_S))).get("lag") != 0:
                    pass
                add_json(self.found["json"], "corelog mirror run", json.dumps(event))

                def is_copied() -> bool:
                    return '"lag": 0' in self._json("corelog mirror status", target, codes=(0, 1))

                wait_until(is_copied, APPEAR_S)
                add_metrics(self.found["metrics"], get(http, "/metrics")[2])
                self._json("corelog mirror verify", f"events {both}")
                self._json("corelog mirror promote", f"events {both} --idle 0s")
                self._json("corelog mirror failover", f"events {target}")

    def _read_cluster(self) -> None:
        del self._environment["CORELOG_BROKERS"]
        # On a loopback address of this process's own, no other test takes the ports.
        host = f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.200"
        command = f"corelog cluster start --data-dir three --free-ports --host {host}"
        with self._start(f"{command} --format json {BROKER_SETTINGS}") as process:
            started = process.read_line(TIMEOUT_S)
            add_json(self.found["json"], "corelog cluster start", started)
            cluster = json.loads(started)
            self._environment["CORELOG_BROKERS"] = cluster["native"]
            self._run("corelog topic create events --partitions 3 --replication-factor 3")
            self._run("corelog produce events", stdin="value\n")
            self._json("corelog cluster health", "--wait --timeout 4m")
            self._json("corelog cluster upgrade")
            self._json("corelog debug bundle")
            self._json("corelog cluster automation pause", "--for 1h")
            self._json("corelog cluster automation actions")
            self._json("corelog cluster automation resume")
            self._json("corelog topic reassign", "events --replication-factor 2 --dry-run")
            self._json("corelog topic elect", "events --dry-run")
            self._json("corelog topic move-to-shard", "events --partition 0 --shard 0")
            self._json("corelog broker drain", "3 --dry-run")
            self._json("corelog broker undrain", "3")
            self._json("corelog cluster describe", codes=(0, 1))
            self._run("corelog group reset-offsets idle --topic events --to-earliest --execute")
            self._run("corelog topic create events", codes=(1,))  # Counts a request error.
            send_bad_frame(cluster["brokers"][0]["native"])

            def has_every_metric() -> bool:
                for broker in cluster["brokers"]:
                    self._read_http(broker["http"])
                return all(it in self.found["metrics"].forms for it, _ in self._recorded["metrics"])

            wait_until(has_every_metric, APPEAR_S)

            # Without one broker, `/health` has reasons.
            os.kill(cluster["brokers"][2]["pid"], signal.SIGTERM)

            def is_degraded() -> bool:
                for broker in cluster["brokers"][:2]:
                    self._read_http(broker["http"], ("/health",))
                return "/health $.reasons" in self.found["json"].forms

            wait_until(is_degraded, APPEAR_S)
        del self._environment["CORELOG_BROKERS"]

    def _read_http(
        self, address: str, routes: tuple[str, ...] = ("/metrics", "/health", "/ready")
    ) -> None:
        for route in routes:
            status, content_type, body = get(address, route)
            if status not in (200, 503):
                continue
            self.found["routes"].add(f"GET {route}", content_type)
            if route == "/metrics":
                add_metrics(self.found["metrics"], body)
            elif route == "/health" or status == 200:
                add_json(self.found["json"], route, body)

    def _json(
        self, command: str, arguments: str = "", *, stdin: str = "", codes: tuple[int, ...] = (0,)
    ) -> str:
        text = self._run(f"{command} {arguments} --format json", stdin=stdin, codes=codes).stdout
        add_json(self.found["json"], command, text)
        return text

    def _run(
        self, command: str, *, stdin: str = "", codes: tuple[int, ...] = (0,)
    ) -> subprocess.CompletedProcess[str]:
        program, *arguments = command.split()
        done = subprocess.run(
            [self._binaries / program, *arguments],
            cwd=self._folder,
            env=self._environment,
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            timeout=TIMEOUT_S,
            check=False,
        )
        if done.returncode not in codes:
            raise Failed(f"`{command}` exited with {done.returncode}:\n{done.stderr}")
        return done

    @contextmanager
    def _start(self, command: str) -> Iterator[Process]:
        """Runs a program for the length of a block."""
        program, *arguments = command.split()
        with Process(
            [self._binaries / program, *arguments],
            self._folder / f"{program}.log",
            name=f"`{command}`",
            stdout=PIPE,
            env=self._environment,
            cwd=self._folder,
        ) as process:
            yield process
            process.stop(timeout=TIMEOUT_S)


def get(address: str, route: str) -> tuple[int, str, str]:
    """The status, content type and body of the response."""
    with closing(HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", route)
        response = connection.getresponse()
        return response.status, response.headers.get_content_type(), response.read().decode()


def send_bad_frame(address: str) -> None:
    """A counter shows its labels only once it has counted something."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), TIMEOUT_S) as connection:
        connection.sendall(bytes(64))


def wait_until(condition: Callable[[], bool], seconds: float) -> None:
    """Gives up silently: the comparison then names what is missing."""
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.2)
