"""A TCP proxy on loopback that delays responses, and limits neither their number nor their size."""

import socket
import time
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread

CHUNK_BYTES = 1 << 20


def serve(listener: socket.socket, port: int, delay_seconds: float) -> None:
    """Passes the listener's connections on to this port, in the background."""

    def accept() -> None:
        while True:
            client, _ = listener.accept()
            in_background(forward, client, port, delay_seconds)

    in_background(accept)


def forward(client: socket.socket, port: int, delay_seconds: float) -> None:
    responses: SimpleQueue[tuple[float, bytes]] = SimpleQueue()

    def pass_requests() -> None:
        try:
            while data := client.recv(CHUNK_BYTES):
                server.sendall(data)
        finally:
            server.shutdown(socket.SHUT_RDWR)

    def read_responses() -> None:
        try:
            while data := server.recv(CHUNK_BYTES):
                responses.put((time.monotonic() + delay_seconds, data))
        finally:
            responses.put((0, b""))

    with client, socket.create_connection(("127.0.0.1", port)) as server:
        for end in client, server:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        in_background(pass_requests)
        in_background(read_responses)
        for due, data in iter(responses.get, (0, b"")):
            if (wait := due - time.monotonic()) > 0:
                time.sleep(wait)
            client.sendall(data)
        client.shutdown(socket.SHUT_RDWR)


def in_background(work: Callable[..., None], *arguments: object) -> None:
    def until_closed() -> None:
        with suppress(OSError):
            work(*arguments)

    Thread(target=until_closed, daemon=True).start()
