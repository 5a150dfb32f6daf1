# mypy: allow-untyped-calls
"""Runs distant_store.go, and reads from it without a broker."""

import http.client
import json
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from launcher import START, Failed, Process, run

BUCKET = "bench"
# The store keeps only the sizes and trailers of the objects of topics whose names begin so.
UNREAD = "unread"


class Object(NamedTuple):
    key: str
    size: int

    def offsets(self) -> range:
        base, end, *_ = self.key.rsplit("/", 1)[1].split("-")
        return range(int(base), int(end))

    def key_for(self, offset: int) -> str:
        """That of an object of the same leader with this offset alone."""
        prefix, name = self.key.rsplit("/", 1)
        return f"{prefix}/{offset:020}-{offset + 1:020}-{name.split('-', 2)[2]}"


class Store(NamedTuple):
    address: str

    def settings(self, more_options: Sequence[str] = ()) -> list[str]:
        options = f"endpoint=http://{self.address},allow_http=true,region=none,access_key_id=a,secret_access_key=b"
        options = ",".join([options, *more_options])
        return [f"remote.log.storage.url=s3://{BUCKET}", f"remote.log.storage.options={options}"]

    def connect(self) -> closing[http.client.HTTPConnection]:
        return closing(http.client.HTTPConnection(self.address, timeout=START))

    def control(self, command: str, **body: object) -> Any:
        with self.connect() as connection:
            connection.request("POST", f"/control/{command}", json.dumps(body))
            return json.load(connection.getresponse())

    def counter(self, name: str) -> int:
        return Counter[str](self.control("counters"))[name]

    def objects(self, topic: str) -> list[Object]:
        """Those with records, by partition and offset."""
        stored = (Object(*it) for it in sorted(self.control("sizes").items()))
        return [it for it in stored if f"/{topic}." in it.key and "." not in it.key.rsplit("/", 1)[1]]

    @contextmanager
    def down(self) -> Iterator[None]:
        """Meanwhile the store closes the connection of every request."""
        self.control("down")
        try:
            yield
        finally:
            self.control("up")

    def gets(self, objects: Iterable[Object], first_bytes: int | None = None) -> Iterator[int]:
        """Gets one object after the other on one connection, and yields the sizes of what arrives."""
        buffer = bytearray(1 << 20)
        headers = {"Range": f"bytes=0-{first_bytes - 1}"} if first_bytes else {}
        with self.connect() as connection:
            for it in objects:
                connection.request("GET", f"/{BUCKET}/{it.key}", headers=headers)
                response = connection.getresponse()
                if response.status not in (200, 206):
                    raise Failed(f"the store answered {response.status} for {it.key}")
                while size := response.readinto(buffer):
                    yield size


@contextmanager
def built() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="corelog-store-") as folder:
        program = Path(folder, "distant_store")
        run(["go", "build", "-o", program, Path(__file__).with_suffix(".go")], 600)
        yield program


@contextmanager
def running(command: Sequence[str | Path]) -> Iterator[Store]:
    """An empty store. `command` runs the program of `built`."""
    with (
        tempfile.NamedTemporaryFile() as log,
        Process([*command, f"-discard=/{UNREAD}"], Path(log.name), name="the store") as process,
    ):
        store = Store(process.wait_for_log(r"\S+")[0])
        yield store
        if store.counter("unsupported"):
            raise Failed("the store got a request that it does not support")
