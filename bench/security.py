#!/usr/bin/env python3
"""Measures what TLS, SCRAM, ACLs and quotas cost, each against the same load without, and prints a table.

    cargo build --release
    bench/security.py [--before OLD/corelog-broker] [--only PART] [--rounds 5] [--folder DIR]

The two sides of a round follow each other on new brokers, and take turns to go first. Needs Python alone.

The parts:
  unused    this build against --before, both without security
  tls       one broker with TLS, SCRAM and ACLs: CPU time, throughput, a lone record
  replicas  three brokers with TLS between them too: CPU time, and failover after a kill
  acls      10,000 ACLs, without TLS
  quota     a quota that is not reached, without TLS
  storm     --clients connect at once, beside a producer; then the memory that they take while idle
"""

import argparse
import asyncio
import base64
import functools
import hashlib
import hmac
import json
import os
import re
import resource
import ssl
import statistics
import struct
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import replicated
from clusters import Corelog, ask, end_by_signals, until
from peers import ROOT, START, Failed, run, started
from results import spread

Figures = dict[str, float]
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]

SASL_HANDSHAKE, API_VERSIONS, CREATE_ACLS, SASL_AUTHENTICATE = 17, 18, 30, 36
CLIENT_CONFIG = "CORELOG_CLIENT_CONFIG"
RECONNECT_BACKOFF_S = 1
MAX_ATTEMPTS = 30
RECORD_BYTES = 1024


@contextmanager
def brokers(
    options: argparse.Namespace, *settings: str, size: int = 1, is_secure: bool = False, program: Path | None = None
) -> Iterator[Corelog]:
    """Secure brokers set the variable by which corelog and corelog-bench log in."""
    settings += ("log.segment.delete.step.bytes=2GiB",)
    if is_secure:
        lines = re.findall(r'^(\S+) = "(.*)"$', (options.keys / "broker.toml").read_text(), re.MULTILINE)
        settings += tuple(f"{name}={value}" for name, value in lines)
        os.environ[CLIENT_CONFIG] = str(options.keys / "client.properties")
    try:
        with (
            tempfile.TemporaryDirectory(prefix="data-", dir=options.folder) as folder,
            Corelog(folder, size, options.binaries, settings) as cluster,
        ):
            if program:
                cluster.programs = dict.fromkeys(cluster.ids, program)
            cluster.start(*cluster.ids)
            yield cluster
    finally:
        os.environ.pop(CLIENT_CONFIG, None)


def client_core() -> int:
    """A single broker has the first core."""
    return max(os.sched_getaffinity(0))


def produce(options: argparse.Namespace, cluster: Corelog, batch_size: str) -> Figures:
    load = {**replicated.LOADS["large"], "batch-size": batch_size}
    flags = [f"--client-cores={client_core()},"] if len(cluster.ids) == 1 else []
    report = replicated.measure(options, cluster, cluster.servers(), "written", load, *flags)
    gigabytes = report["verdict"]["sent"] * RECORD_BYTES / 1e9
    return {
        f"produce, {batch_size} batches, MB/s": report["throughput"][0]["mb_per_s"],
        "CPU to write and read back, s/GB": report["cpu_s"] / gigabytes,
    }


def counter(cluster: Corelog, name: str) -> float:
    """The sum over all brokers and shards."""
    total = 0.0
    for port in cluster.http.values():
        with closing(HTTPConnection("127.0.0.1", port, timeout=START)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        total += sum(float(line.split()[-1]) for line in lines if line.startswith(name))
    return total


def unused(options: argparse.Namespace, is_on: bool) -> Figures:
    with brokers(options, program=None if is_on else options.before) as cluster:
        return produce(options, cluster, "16KiB")


def tls(options: argparse.Namespace, is_on: bool) -> Figures:
    """Uses the embedded broker, whose CPU time is known for each load."""
    figures = {}
    output = options.keys / "report.json"
    command = [options.bench, f"--data-dir={options.folder}", f"--duration={options.seconds}", f"--output={output}"]
    command += [f"--secure={options.keys}"] if is_on else []
    for workload, durability in (("produce", "written"), ("consume", "written"), ("commit-latency", "sync")):
        run([*command, f"--workload={workload}", f"--durability={durability}"], 300 + 20 * options.seconds)
        report = json.loads(output.read_text())
        for row in report["throughput"]:
            cpu = row["cpu_per_gb"]["broker"]
            figures[f"{row['what']}, MB/s"] = row["mb_per_s"]
            figures[f"{row['what']}, CPU, s/GB"] = cpu["user_s"] + cpu["kernel_s"]
        for row in report["latency"]:
            figures["lone record at `sync`, p50, µs"] = row["p50_us"]
    return figures


def replicas(options: argparse.Namespace, is_on: bool) -> Figures:
    # This script finds the leaders through Kafka's port, without a log-in.
    settings = "kafka.security.protocols=PLAINTEXT", "super.users=User:ANONYMOUS"
    with brokers(options, *settings, size=3, is_secure=is_on) as cluster:
        figures = produce(options, cluster, "1MiB")
        adopted, copied = (counter(cluster, f"corelog_berths_{how}_total") for how in ("adopted", "copied"))
        figures["large appends without a copy, %"] = 100 * adopted / max(1, adopted + copied)
        figures["leader killed, ms"] = replicated.outage(options, cluster, cluster.servers(), False, False)
        return figures


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def read_acl(number: int) -> bytes:
    """An entry of CreateAcls v1. Every other one is a prefix."""
    topic, literal, read, allow = 2, 3, 3, 3
    pattern = bytes([topic]) + string(f"topic-{number}") + bytes([literal + number % 2])
    return pattern + string(f"User:user-{number % 100}") + string("*") + bytes([read, allow])


def acls(options: argparse.Namespace, is_on: bool) -> Figures:
    count, step = 10_000, 500
    with brokers(options) as cluster:
        if is_on:
            cluster.corelog("acl", "add", "User:ANONYMOUS", "all", "cluster")
            cluster.corelog("acl", "add", "User:ANONYMOUS", "all", "topic", "corelog-bench", "--prefix")
            cluster.corelog("acl", "mode", "enforce")
            for first in range(0, count, step):
                entries = b"".join(map(read_acl, range(first, first + step)))
                ask(cluster.kafka[1], CREATE_ACLS, 1, struct.pack(">i", step) + entries)
            if cluster.corelog("acl", "list").count("User:user-") != count:
                raise Failed("the broker did not create all ACLs")
        return produce(options, cluster, "16KiB")


def quota(options: argparse.Namespace, is_on: bool) -> Figures:
    with brokers(options) as cluster:
        if is_on:
            rates = (f"{side}_byte_rate={10**11}" for side in ("producer", "consumer"))
            cluster.corelog("quota", "set", "--default-client-id", *rates)
        return produce(options, cluster, "16KiB")


async def call(connection: Connection, api: int, version: int, body: bytes) -> bytes:
    """Returns what follows the error code with which the response begins."""
    request = struct.pack(">hhih", api, version, 0, -1) + body
    reader, writer = connection
    writer.write(struct.pack(">i", len(request)) + request)
    length, _correlation_id, error = struct.unpack(">iih", await reader.readexactly(10))
    if error:
        raise Failed(f"Kafka's API {api} returned error {error}")
    return await reader.readexactly(length - 6)


@functools.cache
def client_key(password: str, salt: str, iterations: str) -> bytes:
    salted = hashlib.pbkdf2_hmac("sha512", password.encode(), base64.b64decode(salt), int(iterations))
    return hmac.digest(salted, b"Client Key", "sha512")


async def log_in(connection: Connection, password: str) -> None:
    """RFC 5802, without checking the server's signature."""

    async def authenticate(message: str) -> str:
        response = await call(connection, SASL_AUTHENTICATE, 0, struct.pack(">i", len(message)) + message.encode())
        # After an empty error message and a length.
        return response[6:].decode()

    await call(connection, SASL_HANDSHAKE, 1, string("SCRAM-SHA-512"))
    first = f"n=admin,r={os.urandom(16).hex()}"
    challenge = await authenticate(f"n,,{first}")
    nonce, salt, iterations = (field[2:] for field in challenge.split(","))
    key, final = client_key(password, salt, iterations), f"c=biws,r={nonce}"
    signature = hmac.digest(hashlib.sha512(key).digest(), f"{first},{challenge},{final}".encode(), "sha512")
    proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
    await authenticate(f"{final},p={base64.b64encode(proof).decode()}")


def yield_to_producer() -> None:
    """On Linux, both calls affect only this thread."""
    os.sched_setaffinity(0, {client_core()})
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


def storm(options: argparse.Namespace, is_on: bool) -> Figures:
    context = ssl.create_default_context(cafile=options.keys / "ca.pem")
    (password,) = re.findall("sasl.password=(.*)", (options.keys / "client.properties").read_text())

    async def connect(cluster: Corelog) -> int:
        """Tries until it has logged in, and returns the failed attempts. The socket stays open."""
        for failures in range(MAX_ATTEMPTS):
            try:
                reader, writer = await asyncio.open_connection(
                    "127.0.0.1", cluster.kafka[1], ssl=context if is_on else None
                )
                try:
                    await call((reader, writer), API_VERSIONS, 0, b"")
                    if is_on:
                        await log_in((reader, writer), password)
                    cluster.enter_context(writer.get_extra_info("socket").dup())
                    return failures
                finally:
                    writer.transport.abort()
            except (OSError, EOFError):
                await asyncio.sleep(RECONNECT_BACKOFF_S)
        raise Failed(f"a client did not get in with {MAX_ATTEMPTS} attempts")

    def connect_all(cluster: Corelog) -> int:
        async def all_at_once() -> int:
            return sum(await asyncio.gather(*(connect(cluster) for _ in range(options.clients))))

        with ThreadPoolExecutor(1, initializer=yield_to_producer) as thread:
            return thread.submit(asyncio.run, all_at_once()).result()

    with brokers(options, is_secure=is_on) as cluster:
        output = cluster.folder / "probe"
        probe = [options.bench, "--probe", "-b", cluster.servers(), f"--client-cores={client_core()},"]
        with output.open("w") as log, started([*probe, "--duration=600"], log):
            until("the producer is under way", lambda: output.read_text().count("\n") > 500)
            began = time.time()
            failures = connect_all(cluster)
            ended = time.time()
        times = re.findall(r"^corelog-bench-.* (\S+) (\S+)\n", output.read_text(), re.MULTILINE)
        waits = [float(back) - float(sent) for sent, back in times if began < float(back) < ended]
    # Without a producer, whose records would take memory too.
    with brokers(options, is_secure=is_on) as cluster:
        before = cluster.memory()
        connect_all(cluster)
        memory = cluster.memory() - before
    return {
        f"{options.clients:,} clients connect, s": ended - began,
        "attempts per client": 1 + failures / options.clients,
        "p99 of a producer meanwhile, µs": 1e6 * statistics.quantiles(waits, n=100, method="inclusive")[-1],
        "idle connection, KiB": memory / options.clients / 1024,
    }


PARTS = {part.__name__: part for part in (unused, tls, replicas, acls, quota, storm)}


def compare(options: argparse.Namespace, part: str) -> None:
    rows: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    for number in range(options.rounds):
        for is_on in (True, False) if number % 2 else (False, True):
            for name, value in PARTS[part](options, is_on).items():
                rows[name][is_on].append(value)
    for name, sides in rows.items():
        ratios = [on / off for off, on in zip(*sides, strict=True) if off]
        medians = (f"{it:,.0f}" if it >= 100 else f"{it:.3g}" for it in map(statistics.median, sides))
        cells = [part, name, *medians, spread(ratios, "{:.2f}") if ratios else ""]
        print(f"| {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--before", type=Path, help="a broker of an earlier version")
    arguments.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--seconds", type=int, default=3, help="of each load, at least 3")
    arguments.add_argument("--clients", type=int, default=5000)
    arguments.add_argument("--folder", type=Path, default=Path(), help="for the brokers' data")
    arguments.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    options = arguments.parse_args()
    options.only = options.only or [part for part in PARTS if part != "unused" or options.before]
    if "unused" in options.only and not options.before:
        arguments.error("the part `unused` needs --before")
    options.binaries, options.before = options.binaries.resolve(), options.before and options.before.resolve()
    options.bench = options.binaries / "corelog-bench"
    return options


def main() -> None:
    end_by_signals()
    options = parse_arguments()
    os.environ.pop(CLIENT_CONFIG, None)
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    with tempfile.TemporaryDirectory() as keys:
        options.keys = Path(keys)
        try:
            run([options.binaries / "corelog", "cert", "create", keys], START)
            print("| part | figure | without | with | ratio |\n|---|---|---|---|---|")
            for part in options.only:
                compare(options, part)
        except (Failed, OSError) as why:
            sys.exit(str(why))


if __name__ == "__main__":
    main()
