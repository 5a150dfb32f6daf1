"""A Prometheus with the shipped rules, and what each query of the dashboard must show under monitoring.py's load."""

import json
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

from launcher import Failed, Process, free_ports, until
from rig import ROOT
from rig.metrics import get

BROKERS, SHARDS, REPLICAS = 6, 2, 3
# One producer writes these to `orders`, and the group `shipping` reads them.
RECORDS_PER_SECOND, RECORD_BYTES = 200, 1000
# The group `billing` has read none of the topic `backlog`.
BACKLOG = 12_000
RATE_SECONDS = 20

Labels = dict[str, str]
# A panel's lines, by their legends.
Lines = dict[str, float]


class Prometheus(Process):
    def __init__(self, folder: Path, targets_by_job: dict[str, list[str]], is_summed: bool) -> None:
        [port] = free_ports(1)
        self.address, folder = f"127.0.0.1:{port}", folder / f"prometheus-{port}"
        jobs = [
            {
                "job_name": job,
                "params": {"shards": ["sum"]} if is_summed else {},
                "static_configs": [{"targets": targets}],
            }
            for job, targets in targets_by_job.items()
        ]
        config = {
            "global": {"scrape_interval": "3s", "evaluation_interval": "3s"},
            "rule_files": [str(ROOT / "tools/packaging/alerts.yml")],
            "scrape_configs": jobs,
        }
        folder.mkdir()
        (folder / "config.yml").write_text(json.dumps(config))
        flags = [f"--config.file={folder}/config.yml", f"--storage.tsdb.path={folder}/data"]
        super().__init__(["prometheus", *flags, f"--web.listen-address={self.address}"], folder / "log")

    def _get(self, path: str) -> dict[str, Any]:
        return dict(json.loads(get(self.address, f"api/v1/{path}"))["data"])

    def query(self, expression: str) -> list[tuple[Labels, float]]:
        found = self._get("query?" + urllib.parse.urlencode({"query": expression}))
        return [(it["metric"], float(it["value"][1])) for it in found["result"]]

    def alerts(self) -> list[dict[str, Labels]]:
        """The pending and the firing ones."""
        return list(self._get("alerts")["alerts"])


def near(value: float, expected: float) -> bool:
    return abs(value - expected) <= 0.1 * expected


def only(expected: float) -> Callable[[Lines], bool]:
    return lambda lines: list(lines.values()) == [expected]


def each(count: int, low: float, high: float) -> Callable[[Lines], bool]:
    return lambda lines: len(lines) == count and all(low < it < high for it in lines.values())


def traffic(per_record: int) -> Callable[[Lines], bool]:
    return lambda lines: near(lines["orders"], RECORDS_PER_SECOND * per_record) and lines["backlog"] == 0


def are_disks_apart(lines: Lines) -> bool:
    """One broker has a disk of its own, of 1 GiB."""
    return each(2 * BROKERS, 0, 1 << 50)(lines) and sum(it < 1 << 30 for it in lines.values()) == 2


EXPECTED: dict[str, Callable[[Lines], bool]] = {
    "Version": only(BROKERS),
    "Uptime": each(1, RATE_SECONDS, 3600),
    "Silent shards": only(0),
    "Failed log directories": only(0),
    "Partitions not served": only(0),
    "Disk full": only(0),
    "Findings": lambda lines: not lines,
    "Records in": traffic(1),
    "Records out": traffic(1),
    "Bytes in": traffic(RECORD_BYTES + 40),
    "Bytes out": traffic(RECORD_BYTES + 40),
    "Lag by group and topic": lambda lines: (
        len(lines) == 2 and lines["billing backlog"] == BACKLOG and lines["shipping orders"] < 15 * RECORDS_PER_SECOND
    ),
    "Partitions with the most lag": each(10, 0.8 * BACKLOG / 12, 15 * RECORDS_PER_SECOND),
    "Produce": lambda lines: 0 < lines["kafka p50"] <= lines["kafka p99"] < 2.5,
    "Flush of the journal": each(2 * BROKERS, 0, 2.5),
    "All requests, p99": lambda lines: 0 < lines["kafka Produce"] < 2.5,
    "Requests": lambda lines: 1 < lines["kafka Produce"] <= 1.1 * RECORDS_PER_SECOND,
    "Disk": are_disks_apart,
    # Each of its records has a key of about four bytes, a value of one, and about eight more.
    "Size of topics": lambda lines: 10 < lines["backlog"] / REPLICAS / BACKLOG < 16 and lines["orders"] > 0,
    "Busy share of each core": each(BROKERS * SHARDS, 0, 1),
    "Memory of buffers": each(BROKERS, 0, 1.01),
    "Connections": lambda lines: BROKERS <= lines["open"] < 300 and lines["accepted a second"] < 10,
    "Errors answered": lambda lines: not any(lines.values()),
    "Partitions that need a look": lambda lines: len(lines) == 5 and not any(lines.values()),
    "Brokers": lambda lines: lines == {"live": BROKERS, "fenced": 0, "draining": 0},
    "New leaders": lambda lines: lines["clean"] == lines["unclean"] == 0,
    "Changes of in-sync sets": lambda lines: lines == {"expand": 0, "shrink": 0},
}


def lines_of(prometheus: Prometheus, panel: dict[str, Any]) -> Lines:
    lines: Lines = {}
    for target in panel["targets"]:
        expression = target["expr"].replace("$instance", ".*").replace("$__rate_interval", f"{RATE_SECONDS}s")
        for labels, value in prometheus.query(expression):
            legend = target.get("legendFormat", "").replace("{{", "{").replace("}}", "}").format(**labels)
            if legend in lines:
                raise Failed(f"the panel `{panel['title']}` calls two lines `{legend}`")
            lines[legend] = value
    return lines


def check_dashboard(prometheus: Prometheus) -> None:
    scraped = f'count(count_over_time(corelog_build_info[1h]) > {RATE_SECONDS} / 3 + 2) == {BROKERS}'
    until("the rates' interval has been scraped", lambda: prometheus.query(scraped), 120, 1)
    panels = json.loads((ROOT / "tools/packaging/grafana.json").read_text())["panels"]
    wrong = []
    for panel in (it for it in panels if "targets" in it):
        is_right, lines = EXPECTED[panel["title"]], lines_of(prometheus, panel)
        try:
            if not is_right(lines):
                wrong.append(f"the panel `{panel['title']}` shows {lines}")
        except KeyError as legend:
            wrong.append(f"the panel `{panel['title']}` lacks the line {legend}: {lines}")
    if wrong:
        raise Failed("\n".join(wrong))
