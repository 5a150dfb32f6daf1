"""A bridge with a network namespace for each container, and its name server.

The calling process is the host. It must have network and mount namespaces of its own.
"""

import contextlib
import itertools
import socket
import struct
import time
from collections.abc import Callable
from pathlib import Path
from threading import Thread

from checks import run

GATEWAY = "10.77.0.1"


class Network:
    def __init__(self) -> None:
        self._hosts = itertools.count(2)
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        ip("link set lo up")
        ip("link add bridge0 address 02:00:00:00:00:01 up type bridge")
        ip(f"address add {GATEWAY}/24 dev bridge0")

    def attach(self) -> str:
        """Returns an address that was never used, which also names its namespace and link."""
        address = f"10.77.0.{next(self._hosts)}"
        ip(f"netns add {address}")
        ip(f"link add {address} up master bridge0 type veth peer eth0 netns {address}")
        ip(f"-n {address} address add {address}/24 dev eth0")
        ip(f"-n {address} link set eth0 up")
        ip(f"-n {address} link set lo up")
        return address

    def detach(self, address: str) -> None:
        """From now on, packets to the address get no response."""
        ip(f"link delete {address}")
        ip(f"netns delete {address}")


def ip(arguments: str) -> None:
    run("ip", *arguments.split())


def set_resolver(
    directory: Path,
    configuration: str = "nameserver 127.0.0.1\n",
    hosts: dict[str, str] | None = None,
) -> None:
    """Sets how the host resolves names. By default it knows no container's name."""
    addresses = {"localhost": "127.0.0.1"} | (hosts or {})
    (directory / "etc").mkdir()
    (directory / "etc/resolv.conf").write_text(configuration)
    (directory / "etc/hosts").write_text("".join(f"{addresses[it]} {it}\n" for it in addresses))
    # /etc/resolv.conf may be a link into the emptied /run.
    run("mount", "-t", "overlay", "-o", f"lowerdir={directory}/etc:/etc", "overlay", "/etc")


def serve_names(resolve: Callable[[str], str | None], cache_s: float) -> None:
    """Answers DNS queries (RFC 1035) at the gateway. Unknown names are cached too."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((GATEWAY, 53))
    cache: dict[str, tuple[float, str | None]] = {}

    def respond(query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        name, now = ".".join(labels).lower(), time.monotonic()
        if name not in cache or cache[name][0] <= now:
            cache[name] = now + cache_s, resolve(name)
        address, record = cache[name][1], b""
        asks_for_ipv4 = query[at + 1 : at + 3] == b"\0\1"
        if address and asks_for_ipv4:
            record = struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
        no_error, no_such_name = 0x8580, 0x8583
        header = struct.pack(">5H", no_error if address else no_such_name, 1, bool(record), 0, 0)
        return query[:2] + header + query[12 : at + 5] + record

    def serve() -> None:
        while True:
            query, sender = server.recvfrom(512)
            with contextlib.suppress(OSError):
                server.sendto(respond(query), sender)

    Thread(target=serve, daemon=True).start()
