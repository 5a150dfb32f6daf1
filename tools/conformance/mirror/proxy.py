"""An address that can be switched from one broker to another, as a DNS name can."""

import select
import socket
from contextlib import suppress
from threading import Thread
from typing import Self


class Proxy:
    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._target: str | None = None
        self._clients: list[socket.socket] = []
        Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.switch(None)
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def switch(self, target: str | None) -> None:
        """Closes all connections. Without a target, it closes new ones too."""
        self._target = target
        while self._clients:
            with suppress(OSError):
                self._clients.pop().shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self._clients.append(client)
                Thread(target=relay, args=(client, self._target), daemon=True).start()


def relay(client: socket.socket, target: str | None) -> None:
    with client, socket.socket() as broker, suppress(OSError):
        if not target:
            return
        host, port = target.split(":")
        broker.connect((host, int(port)))
        peers = {client: broker, broker: client}
        while True:
            for readable in select.select(peers, [], [])[0]:
                if not (data := readable.recv(1 << 16)):
                    return
                peers[readable].sendall(data)
