#!/usr/bin/env python3
"""Runs Azurite for a test: on loopback, with an account of its own and one empty container.

usage: azure_server.py "$(.ci/azurite)"

It prints one line of JSON with the endpoint and the key, and stops the server when its standard
input closes.
"""

import base64
import contextlib
import email.utils
import hmac
import http.client
import json
import os
import secrets
import sys
import tempfile
from pathlib import Path

from launcher import Failed, Process, end_by_signals

HOST = "127.0.0.1"
ACCOUNT = "account"
CONTAINER = "corelog"


def create_container(address: str, key: str) -> None:
    path = f"/{ACCOUNT}/{CONTAINER}"
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    # A Shared Key signature covers eleven standard headers, none of which has a value here.
    lines = ["PUT", *[""] * 11, *(f"{name}:{it}" for name, it in headers.items())]
    lines += [f"/{ACCOUNT}{path}", "restype:container"]
    signature = hmac.digest(base64.b64decode(key), "\n".join(lines).encode(), "sha256")
    headers["authorization"] = f"SharedKey {ACCOUNT}:{base64.b64encode(signature).decode()}"
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("PUT", f"{path}?restype=container", headers=headers)
        response = connection.getresponse()
        if response.status != 201:
            raise RuntimeError(f"Azurite created no container: {response.read()!r}")


def main() -> None:
    end_by_signals()
    key = base64.b64encode(secrets.token_bytes(32)).decode()
    command = [sys.argv[1], "--blobHost", HOST, "--blobPort", "0", "--silent"]
    command += ["--disableTelemetry", "--inMemoryPersistence"]
    environment = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}
    with tempfile.TemporaryDirectory(prefix="azure-") as directory:
        log = Path(directory, "log")
        with Process(command, log, cwd=log.parent, env=environment) as process:
            try:
                address = process.wait_for_log(r"listens on http://(\S+)\n")[1]
            except Failed:
                sys.exit(f"Azurite did not start:\n{process.logged()[-4000:]}")
            create_container(address, key)
            server = {
                "endpoint": f"http://{address}/{ACCOUNT}",
                "container": CONTAINER,
                "account_name": ACCOUNT,
                "account_key": key,
            }
            print(json.dumps(server), flush=True)
            sys.stdin.read()


if __name__ == "__main__":
    main()
