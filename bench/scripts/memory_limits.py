#!/usr/bin/env python3
"""Runs a broker under each enforced memory limit, all at the same time, and prints the peaks.

The broker has its default memory settings. It serves tiered and compacted topics, 2,000 partitions, records of 8 MB
and 100 slow consumers, over TLS. It needs openssl, and the right to make a cgroup (v1 or v2).
"""

import argparse
import os
import ssl
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path

from launcher import (
    START,
    Failed,
    StandaloneBroker,
    run,
    run_main,
    until,
)
from memory_load import Client, Connection, Topic, topics
from rig.metrics import sums
from rig.script import command_line

MIB = 1 << 20
SAMPLE_S, SCRAPE_S = 0.1, 5
# Java's `request.timeout.ms`.
LONGEST_WAIT_S = 30
SETTINGS = {
    "kafka.security.protocols": "SSL",
    "log.retention.check.interval.ms": "2000",
    "log.cleaner.backoff.ms": "2000",
    "remote.copy.max.lag.ms": "500",
}
GAUGES = "memory_bytes", "memory_socket_bytes", "remote_upload_memory_bytes", "remote_read_memory_bytes"


class Cgroup(ExitStack):
    """A new cgroup with a memory limit and without swap. The exit removes it."""

    def __init__(self, limit: int) -> None:
        super().__init__()
        own = dict(it.split(":", 2)[1:] for it in Path("/proc/self/cgroup").read_text().splitlines())
        self.is_v1 = "memory" in own
        self.path = self.parent(own) / f"corelog-{os.getpid()}-{limit}"
        # v1 counts sockets apart, and only if they have a limit. This one is too high to slow them.
        v1 = {"limit_in_bytes": limit, "swappiness": 0, "kmem.tcp.limit_in_bytes": 100 * limit}
        with ExitStack() as undo:
            self.path.mkdir()
            undo.callback(until, f"{self.path} is removed", self.remove)
            v2 = {"max": limit} | ({"swap.max": 0} if (self.path / "memory.swap.max").exists() else {})
            for name, value in (v1 if self.is_v1 else v2).items():
                (self.path / f"memory.{name}").write_text(str(value))
            self.push(undo.pop_all())

    def parent(self, own: dict[str, str]) -> Path:
        if self.is_v1:
            path = Path("/sys/fs/cgroup/memory" + own["memory"])
            # A container sees its own cgroup as the root.
            return path if path.exists() else Path("/sys/fs/cgroup/memory")
        # In v2, a cgroup that has processes cannot limit its children.
        path = Path("/sys/fs/cgroup" + own[""])
        for control in (it / "cgroup.subtree_control" for it in [path, *path.parents]):
            if control.exists() and "memory" in control.read_text().split():
                return control.parent
        raise Failed(f"no cgroup above {path} has `memory` in its cgroup.subtree_control")

    def remove(self) -> bool:
        self.path.rmdir()
        return True

    def launcher(self) -> list[str]:
        """Runs the command that follows in this cgroup."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def fields(self, file: str) -> Counter[str]:
        lines = (self.path / f"memory.{file}").read_text().splitlines()
        return Counter({name: int(value) for name, value in map(str.split, lines)})

    def usage(self) -> Counter[str]:
        """All but the page cache, in bytes."""
        stat = self.fields("stat")
        if self.is_v1:
            kernel, sockets = (int((self.path / f"memory.kmem.{it}usage_in_bytes").read_text()) for it in ("", "tcp."))
            parts = Counter(heap=stat["rss"], kernel=kernel, sockets=sockets)
        else:
            parts = Counter(heap=stat["anon"], kernel=stat["kernel"] or stat["slab"], sockets=stat["sock"])
        return parts + Counter(together=parts.total())

    def has_killed(self) -> bool:
        return self.fields("oom_control" if self.is_v1 else "events")["oom_kill"] > 0


def start(arguments: argparse.Namespace, folder: Path, cgroup: Cgroup) -> tuple[StandaloneBroker, ssl.SSLContext]:
    key, certificate, keystore = (folder / f"{it}.pem" for it in ("key", "certificate", "keystore"))
    request = "openssl req -x509 -nodes -newkey ed25519 -subj /CN=broker -addext subjectAltName=IP:127.0.0.1"
    run([*request.split(), "-keyout", key, "-out", certificate], START)
    keystore.write_text(key.read_text() + certificate.read_text())
    settings = SETTINGS | {"ssl.keystore.location": str(keystore)}
    command = [*cgroup.launcher(), arguments.binaries / "corelog-broker", f"--data-dir={folder}/data"]
    command += [f"--cores={arguments.cores}", *(f"--set={name}={value}" for name, value in settings.items())]
    return StandaloneBroker(command, folder / "log"), ssl.create_default_context(cafile=certificate)


def metrics(broker: StandaloneBroker) -> Counter[str]:
    """Summed over their labels."""
    return Counter({name: int(it) for name, it in sums(broker.addresses["http"]).items()})


def unmet(limit: int, peaks: Counter[str], producers: list[Client], consumers: list[Client]) -> list[str]:
    clients = producers + consumers
    conditions = {
        "the broker saw the limit": peaks["memory_limit_bytes"] == limit,
        "its account fits the limit": 0 < peaks["memory_account_bytes"] <= limit,
        "its memory and sockets stayed within the limit": 0 < peaks["together"] <= limit,
        "it had several shards": peaks["shard_up"] > 1,
        "it had 2,000 partitions": peaks["partitions"] >= 2000,
        "all clients used TLS": peaks["tls_handshakes_total"] >= len(clients),
        "records were uploaded": peaks["remote_copy_bytes_total"] > 0,
        "records were downloaded": peaks["remote_fetch_bytes_total"] > 0,
        "objects were merged": peaks["remote_merged_objects_total"] > 0,
        "compaction removed records": peaks["compactions_total"] and any(it.skipped_offsets for it in consumers),
        "records of 8 MB were read": any(it.largest_batch > 8_000_000 for it in consumers),
        "responses waited for their consumers": peaks["sockets"] > 2 * MIB,
        "100 consumers got records": sum(it.moved_bytes > 0 for it in consumers) >= 100,
        f"no client waited for {LONGEST_WAIT_S} s": all(it.longest_wait_s < LONGEST_WAIT_S for it in clients),
    }
    return [f"it is not true that {what}" for what, holds in conditions.items() if not holds]


def report(peaks: Counter[str], producers: list[Client], consumers: list[Client]) -> list[str]:
    def sizes(*names: str) -> str:
        return ", ".join(f"{it} {peaks[it] // MIB}" for it in names)

    def traffic(clients: list[Client]) -> str:
        moved, waited = sum(it.moved_bytes for it in clients), max(it.longest_wait_s for it in clients)
        return f"{moved // MIB} MiB, longest wait {waited:.1f} s"

    lines = [f"peaks in MiB: {sizes('together', 'heap', 'kernel', 'sockets')}", f"of the metrics: {sizes(*GAUGES)}"]
    lines.append(f"in all: {sizes('remote_copy_bytes_total', 'remote_fetch_bytes_total')}")
    for producer in producers:
        topic = producer.connection.topic
        readers = [it for it in consumers if it.connection.topic is topic]
        lines.append(f"{topic.name}: produced {traffic([producer])}; consumed {traffic(readers)}")
    return [*lines, f"connections closed after a compaction: {sum(it.reconnections for it in consumers)}"]


def trial(arguments: argparse.Namespace, limit: int, load: list[Topic], stop: threading.Event) -> bool:
    """Prints the report of one limit, and returns whether all was right."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="corelog-", dir=arguments.data_dir)))
        cgroup = stack.enter_context(Cgroup(limit))
        pool = stack.enter_context(ThreadPoolExecutor(sum(it.consumers + 1 for it in load)))
        broker, tls = start(arguments, folder, cgroup)
        stack.enter_context(broker)
        stack.callback(stop.set)
        address = broker.addresses["kafka"]

        def client(topic: Topic) -> Client:
            return Client(stack.enter_context(Connection(address, tls, topic)), stop)

        for topic in load:
            with Connection(address, tls, topic) as connection:
                connection.create()
        producers = [client(it) for it in load]
        consumers = [client(it) for it in load for _ in range(it.consumers)]
        running = [pool.submit(it.produce) for it in producers]
        running += [pool.submit(it.consume, number) for number, it in enumerate(consumers)]
        peaks, began, scraped_at, problems = cgroup.usage(), time.monotonic(), 0.0, []
        try:
            while time.monotonic() < began + arguments.seconds and not wait(running, SAMPLE_S, FIRST_EXCEPTION).done:
                peaks |= cgroup.usage()
                if time.monotonic() > scraped_at + SCRAPE_S:
                    peaks, scraped_at = peaks | metrics(broker), time.monotonic()
            if stop.is_set():
                raise Failed("the run was interrupted")
            stop.set()
            for it in running:
                it.result()
            peaks |= metrics(broker)
            problems += unmet(limit, peaks, producers, consumers)
            if status := broker.stop(timeout=START):
                problems.append(f"the broker stopped with status {status}")
        except (Failed, OSError) as error:
            problems.append(f"{error}; the broker's log ends with:\n{broker.logged()[-2000:]}")
        if cgroup.has_killed():
            problems.append("the kernel killed the broker")
        verdict = f"{limit // MIB} MiB for {time.monotonic() - began:.0f} s: {'WRONG' if problems else 'right'}"
        print("\n  ".join([verdict, *report(peaks, producers, consumers), *problems]), flush=True)
        return not problems


def main() -> int:
    parser = command_line(__doc__)
    parser.add_argument("--limits", type=int, nargs="+", default=[256, 1024], metavar="MIB")
    parser.add_argument("--seconds", type=int, default=600, help="merges need about 60")
    parser.add_argument("--cores", default="2", help="the broker's setting")
    parser.add_argument("--data-dir", type=Path, help="on a disk, with 5 GB free for each limit")
    arguments, load = parser.parse_args(), topics()
    with ThreadPoolExecutor(len(arguments.limits)) as pool, ExitStack() as stops:
        trials = []
        for mib in arguments.limits:
            stop = threading.Event()
            stops.callback(stop.set)
            trials.append(pool.submit(trial, arguments, mib * MIB, load, stop))
        return max(0 if it.result() else 1 for it in trials)


if __name__ == "__main__":
    run_main(main, OSError)
