"""A TCP proxy that can change its target, as a DNS name can, and delay responses, as a distant link does."""

import socket
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread

from .wire import host_and_port

CHUNK_BYTES = 1 << 20

Address = tuple[str, int]


class Proxy:
    """Relays each connection to the `target` of that moment. Without one, it closes the connection."""

    def __init__(
        self, listen: Address = ("127.0.0.1", 0), target: Callable[[], Address | None] = lambda: None, delay_s: float = 0
    ) -> None:
        self._listener, self._target, self._delay_s = socket.create_server(listen), target, delay_s
        self.address = "{}:{}".format(*self._listener.getsockname())
        self._clients: list[socket.socket] = []
        in_background(self._accept)

    def switch(self, target: str | None) -> None:
        """Also closes all connections."""
        self._target = lambda: host_and_port(target) if target else None
        while self._clients:
            with suppress(OSError):
                self._clients.pop().shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.switch(None)
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        while True:
            client, _ = self._listener.accept()
            self._clients.append(client)
            in_background(self._relay, client)

    def _relay(self, client: socket.socket) -> None:
        with client:
            if not (target := self._target()):
                return
            with socket.create_connection(target, timeout=1) as server:
                server.settimeout(None)
                requests = in_background(send, received(client), server)
                send(delayed(received(server), self._delay_s) if self._delay_s else received(server), client)
                requests.join()


def received(source: socket.socket) -> Iterator[bytes]:
    with suppress(OSError):
        while data := source.recv(CHUNK_BYTES):
            yield data


def delayed(chunks: Iterable[bytes], seconds: float) -> Iterator[bytes]:
    """It limits neither their number nor their size."""
    queue: SimpleQueue[tuple[float, bytes] | None] = SimpleQueue()

    def read_ahead() -> None:
        for data in chunks:
            queue.put((time.monotonic() + seconds, data))
        queue.put(None)

    in_background(read_ahead)
    for due, data in iter(queue.get, None):
        if (wait := due - time.monotonic()) > 0:
            time.sleep(wait)
        yield data


def send(chunks: Iterable[bytes], sink: socket.socket) -> None:
    """Then it shuts the sink down, which ends the other direction too."""
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for data in chunks:
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def in_background(work: Callable[..., None], *arguments: object) -> Thread:
    def until_closed() -> None:
        with suppress(OSError):
            work(*arguments)

    thread = Thread(target=until_closed, daemon=True)
    thread.start()
    return thread
