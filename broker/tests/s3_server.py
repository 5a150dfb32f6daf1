#!/usr/bin/env python3
"""Runs an S3 server for a test or a bench: SeaweedFS or MinIO on loopback, with an empty bucket.

usage: s3_server.py seaweedfs|minio PROGRAM

As a program, it prints one line of JSON with the fields of `Server`, and stops the server when its
standard input closes. SIGSTOP and SIGCONT to `server.pid` pause and resume the whole server.

As a module, it offers `with running() as server`, after `export CORELOG_TEST_WEED=$(.ci/seaweedfs)`.
SeaweedFS takes 15 s to start, so only the nightly suites set that.
"""

import base64
import contextlib
import dataclasses
import hashlib
import hmac
import http.client
import json
import os
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from launcher import Failed, Process, end_by_signals, free_ports

HOST = "127.0.0.1"
REGION = "us-east-1"
PARTS = ["master", "volume", "filer", "s3"]
START_SECONDS = 120
# Another process may take a port between its choice and the server's start.
ATTEMPTS = 3


@dataclasses.dataclass(frozen=True)
class Server:
    endpoint: str
    bucket: str
    access_key_id: str
    secret_access_key: str
    pid: int


def find_weed() -> str | None:
    return os.environ.get("CORELOG_TEST_WEED") or None


@contextlib.contextmanager
def running(parent: Path | None = None, weed: str | None = None) -> Iterator[Server]:
    """A server whose data lies in a temporary directory below `parent`."""
    weed = weed or find_weed()
    if weed is None:
        raise FileNotFoundError("no SeaweedFS: export CORELOG_TEST_WEED=$(.ci/seaweedfs)")
    for _ in range(ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="s3-", dir=parent) as name:
            directory = Path(name).resolve()
            flags = [f"{part}.port{kind}" for part in PARTS for kind in ["", ".grpc"]]
            ports = dict(zip(flags, free_ports(len(flags)), strict=True))
            process, server = start(weed, directory, ports)
            try:
                if becomes_ready(process, server):
                    yield server
                    return
                log = process.logged()
            finally:
                process.close()
                # No flag moves these out of /tmp.
                for part in PARTS:
                    port = ports[f"{part}.port.grpc"]
                    Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock").unlink(missing_ok=True)
    raise RuntimeError(f"SeaweedFS did not start:\n{log[-4000:]}")


def start(weed: str, directory: Path, ports: dict[str, int]) -> tuple[Process, Server]:
    key_id, secret = secrets.token_hex(10), secrets.token_hex(20)
    identity = {
        "name": "test",
        "credentials": [{"accessKey": key_id, "secretKey": secret}],
        # Not "Admin", for whom a put would create a missing bucket.
        "actions": ["Admin:corelog", "Read", "Write", "List"],
    }
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    flags = {
        **ports,
        "dir": directory,
        "ip": HOST,
        "ip.bind": HOST,
        "master.telemetry": "false",
        "master.peers": "none",
        "master.volumeSizeLimitMB": 1024,
        "volume.max": 1000,
        "volume.minFreeSpace": "16MiB",
        "filer": "true",
        "filer.localSocket": "filer.sock",
        "s3": "true",
        "s3.config": "s3.json",
        "s3.localSocket": "s3.sock",
        "s3.port.iceberg": 0,
    }
    command = [weed, "server", *(f"-{name}={value}" for name, value in flags.items())]
    # Without the caller's environment it finds no other keys, settings or proxy.
    environment = {"HOME": str(directory), "TMPDIR": str(directory)}
    process = Process(command, directory / "log", cwd=directory, env=environment)
    endpoint = f"http://{HOST}:{ports['s3.port']}"
    return process, Server(endpoint, "corelog", key_id, secret, process.pid)


@contextlib.contextmanager
def running_minio(minio: str) -> Iterator[Server]:
    """MinIO, which also has the bucket `locked`."""
    key_id, secret = secrets.token_hex(10), secrets.token_hex(20)
    for _ in range(ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="s3-") as directory:
            address = f"{HOST}:{free_ports(1)[0]}"
            environment = {
                "HOME": directory,
                "MINIO_ROOT_USER": key_id,
                "MINIO_ROOT_PASSWORD": secret,
                "MINIO_BROWSER": "off",
                "MINIO_UPDATE": "off",
            }
            command = [minio, "server", "--quiet", "--address", address, f"{directory}/data"]
            with Process(command, Path(directory, "log"), env=environment) as process:
                server = Server(f"http://{address}", "corelog", key_id, secret, process.pid)
                if becomes_ready(process, server):
                    create_locked_bucket(server)
                    yield server
                    return
                log = process.logged()
    raise RuntimeError(f"MinIO did not start:\n{log[-4000:]}")


def create_locked_bucket(server: Server) -> None:
    rule = (
        b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
        b"<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>"
        b"</Rule></ObjectLockConfiguration>"
    )
    md5 = base64.b64encode(hashlib.md5(rule).digest()).decode()
    statuses = [
        request(server, "PUT", "/locked", b"", {"x-amz-bucket-object-lock-enabled": "true"}),
        request(server, "PUT", "/locked?object-lock=", rule, {"content-md5": md5}),
    ]
    if statuses != [200, 200]:
        raise RuntimeError(f"the server refuses Object Lock: {statuses}")


def becomes_ready(process: Process, server: Server) -> bool:
    """Creates the bucket, and waits until it stores an object."""
    probe = f"/{server.bucket}/probe"
    # Once it has its first volume, a young master holds up all further puts for some seconds.
    puts = [("PUT", probe, b"1")] * 2
    steps = [("PUT", f"/{server.bucket}", b""), *puts, ("DELETE", probe, b"")]

    def takes_all_steps() -> bool:
        with contextlib.suppress(http.client.HTTPException):
            while steps and request(server, *steps[0]) in (200, 204, 409):
                del steps[0]
        return not steps

    try:
        return process.wait_until_ready(takes_all_steps, START_SECONDS)
    except Failed:
        return False


def request(
    server: Server, method: str, target: str, body: bytes, extra: dict[str, str] | None = None
) -> int:
    """The status of a request, signed with AWS Signature Version 4."""
    host = server.endpoint.removeprefix("http://")
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": host, "x-amz-content-sha256": digest, "x-amz-date": now}
    headers = dict(sorted((headers | (extra or {})).items()))
    path, _, query = target.partition("?")
    names = ";".join(headers)
    lines = [method, path, query, *(f"{name}:{it}" for name, it in headers.items()), "", names, digest]
    scope = f"{now[:8]}/{REGION}/s3/aws4_request"
    canonical = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    signature = f"AWS4{server.secret_access_key}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{canonical}"]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={server.access_key_id}/{scope}, "
        f"SignedHeaders={names}, Signature={signature.hex()}"
    )
    with contextlib.closing(http.client.HTTPConnection(host, timeout=60)) as connection:
        connection.request(method, target, body, headers)
        return connection.getresponse().status


def main() -> None:
    end_by_signals()
    kind, program = sys.argv[1:]
    with running_minio(program) if kind == "minio" else running(weed=program) as server:
        print(json.dumps(dataclasses.asdict(server)), flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
