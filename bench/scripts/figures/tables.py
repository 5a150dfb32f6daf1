"""Arranges the runs of a section as tables, which are written and drawn."""

from collections.abc import Callable, Sequence
from math import isclose
from typing import NamedTuple

from markdown_tables import spread
from rig import Json

from .java_client import FULL_SPEED, JOBS

# A fixed rate is held if the acknowledged rate is this close. A higher one has caught up with a backlog.
RATE_TOLERANCE = 0.03
# In percent of a core. A row with more steal time says so.
MOST_STEAL = 4


def is_held(run: Json) -> bool:
    rate = run.get("rate", FULL_SPEED)
    return rate == FULL_SPEED or isclose(run["records_per_s"], rate, rel_tol=RATE_TOLERANCE)


class Column(NamedTuple):
    what: str
    unit: str
    # Of the figure in a run.
    key: str
    decimals: int = 0

    @property
    def form(self) -> str:
        return f"{{:,.{self.decimals}f}}"


class Row(NamedTuple):
    label: str
    # One for each round.
    runs: list[Json]

    def values(self, column: Column) -> list[float]:
        return [run[column.key] for run in self.runs]

    def title(self) -> str:
        """The label, with a warning if the figures are those of an overload or of a busy host."""
        if behind := sum(not is_held(run) for run in self.runs):
            return f"{self.label} (behind in {behind} of {len(self.runs)})"
        steal = max(run.get("steal_percent", 0) for run in self.runs)
        return f"{self.label} ({steal:.0f} % CPU steal)" if steal > MOST_STEAL else self.label


class Table(NamedTuple):
    load: str
    columns: Sequence[Column]
    rows: list[Row]

    def head(self) -> list[str]:
        return [self.load, *(f"{it.what}, {it.unit}" for it in self.columns)]

    def cells(self) -> list[list[str]]:
        def cell(values: list[float], form: str) -> str:
            return spread(values, form) if len(values) > 1 else form.format(values[0])

        return [[row.title(), *(cell(row.values(it), it.form) for it in self.columns)] for row in self.rows]


P50 = Column("p50", "ms", "p50_ms", 1)
P99 = Column("p99", "ms", "p99_ms", 1)
THROUGHPUT = Column("throughput", "MB/s", "mb_per_s")
BROKER_CPU = Column("broker's CPU", "% of a core", "broker_cpu_percent")
CLIENT_CPU = Column("client's CPU", "% of a core", "client_cpu_percent")
CPU_PER_RECORD = Column("broker's CPU", "µs a record", "broker_cpu_us_per_record", 1)
DISK_BYTES = Column("disk", "bytes for a byte", "disk_bytes_per_byte", 2)
DISK_WRITES = Column("disk", "writes/s", "disk_writes_per_s")


def arranged(load: str, columns: Sequence[Column], runs: list[Json], label: Callable[[Json], str]) -> Table:
    """Runs with the same label are the rounds of one row."""
    rows: dict[str, list[Json]] = {}
    for run in runs:
        rows.setdefault(label(run), []).append(run)
    return Table(load, columns, [Row(*it) for it in rows.items()])


def by_rate(
    runs: list[Json], label: Callable[[Json], str], fixed: Sequence[Column], full_speed: Sequence[Column]
) -> list[Table]:
    tables = []
    for rate in sorted({run["rate"] for run in runs}, key=lambda it: (it == FULL_SPEED, it)):
        load, columns = ("full speed", full_speed) if rate == FULL_SPEED else (f"{rate:,} records/s", fixed)
        tables.append(arranged(load, columns, [run for run in runs if run["rate"] == rate], label))
    return tables


def shard_count(run: Json) -> str:
    return "1 shard" if run["shards"] == 1 else f"{run['shards']} shards"


def side(run: Json) -> str:
    return f"Corelog, `{run['durability']}`" if run["durability"] else "Kafka, no fsync"


def java(runs: list[Json]) -> list[Table]:
    return by_rate(runs, side, [P50, P99, BROKER_CPU], [THROUGHPUT, CLIENT_CPU, BROKER_CPU])


def native(runs: list[Json]) -> list[Table]:
    def label(run: Json) -> str:
        activity = "reading a backlog" if run["workload"] == "consume" else "producing"
        return f"{activity}, records of {run['record_bytes']:,} bytes"

    columns = [THROUGHPUT, Column("throughput", "records/s", "records_per_s")]
    columns += [Column("ceiling", "MB/s", "ceiling_mb_per_s"), Column("share of the ceiling", "%", "ceiling_percent")]
    return [arranged("full speed, `sync`", columns, runs, label)]


def minute(runs: list[Json]) -> list[Table]:
    return java(runs)


def jobs(runs: list[Json]) -> list[Table]:
    columns = [Column("throughput", "a second", "per_s"), Column("broker's CPU", "µs each", "broker_cpu_us_each", 2)]
    return [arranged(what, columns, [run for run in runs if run["job"] == job], side) for job, what in JOBS.items()]


def shards(runs: list[Json]) -> list[Table]:
    return by_rate(runs, shard_count, [P50, P99, BROKER_CPU], [])


def replicas(runs: list[Json]) -> list[Table]:
    cpu = BROKER_CPU._replace(what="three brokers' CPU")
    return by_rate(runs, lambda run: f"`{run['durability']}`", [P50, P99, cpu], [THROUGHPUT, CLIENT_CPU, cpu])


def volume(runs: list[Json]) -> list[Table]:
    columns = [THROUGHPUT, DISK_BYTES, DISK_WRITES]
    return by_rate(runs, lambda run: f"`{run['durability']}`, {shard_count(run)}", [], columns)


def xfs(runs: list[Json]) -> list[Table]:
    columns = [THROUGHPUT, DISK_BYTES, DISK_WRITES]
    return by_rate(runs, lambda run: f"{run['file_system']}, {shard_count(run)}", [], columns)


def redis(runs: list[Json]) -> list[Table]:
    def label(run: Json) -> str:
        appendfsync = "always" if run["durability"] == "sync" else "everysec"
        return f"Redis, `{appendfsync}`" if run["broker"] == "Redis" else f"Corelog, `{run['durability']}`"

    runs = sorted(runs, key=lambda run: (run["durability"] == "sync", run["broker"] == "Corelog"))
    lone, many = ([run for run in runs if run["workload"] == it] for it in ("end-to-end", "many-clients"))
    latencies = [P50._replace(decimals=2), P99._replace(decimals=2)]
    rate = Column("throughput", "records/s", "records_per_s")
    return [
        arranged("1,000 single records/s", [*latencies, CPU_PER_RECORD._replace(decimals=0)], lone, label),
        arranged("2,000 connections", [rate, P99, CPU_PER_RECORD], many, label),
    ]


TABLES: dict[str, Callable[[list[Json]], list[Table]]] = {
    section.__name__: section for section in (native, minute, java, jobs, shards, replicas, volume, xfs, redis)
}
