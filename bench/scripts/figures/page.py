"""Writes RESULTS.md and its charts. The text is that of page.template, and every figure comes from the stored runs."""

import statistics
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from string import Template

from markdown_tables import markdown
from rig import Json

from . import chart, curves
from .java_client import PARTITIONS, RECORD_BYTES
from .tables import BROKER_CPU, CLIENT_CPU, TABLES, THROUGHPUT, Table

# The titles of the sections that have a bar chart.
CHARTS = {
    "java": "Java's client on Kafka and on Corelog, one core each",
    "shards": "What shards cost when they share one core, at sync",
}
# A smaller difference does not count as a loss.
LEAST_LOSS = 0.05


def write(figures: Json, output: Path) -> Path:
    """The charts go into `output`, and the page beside that folder."""
    sections, losses = {}, []
    builds: dict[str, list[str]] = {}
    for name, arrange in TABLES.items():
        section = figures["sections"].get(name, {"runs": []})
        tables = [it for it in arrange(section["runs"]) if it.rows]
        parts = [f"{it.capitalize()}: {section[it]}" for it in ("skipped", "failed") if it in section]
        sections[name] = "\n\n".join([*parts, *shown(name, tables, output)]) or "Not measured on this build."
        if "build" in section:
            builds.setdefault(f"`{section['build']}` on {section['date']}", []).append(f"`{name}`")
        losses += [loss for table in tables for loss in losses_in(table)]
    page = Template(Path(__file__).with_suffix(".template").read_text()).substitute(
        {**figures["machine"], **sections, **figures["options"]},
        job_seconds=f"{figures['options']['seconds'] / 2:g}",
        builds="\n".join(f"- {build}: {', '.join(names)}" for build, names in builds.items()),
        versions=", ".join(f"{name.capitalize()} {it}" for name, it in figures["versions"].items()),
        worst_p99=worst_p99(figures["sections"].get("java", {}).get("runs", [])),
        least_loss=f"{100 * LEAST_LOSS:.0f} %",
        losses=markdown(["load", "figure", "against", "Corelog's ratio"], losses) if losses else "There are none.",
    )
    path = output.parent / "RESULTS.md"
    path.write_text(page)
    return path


def worst_p99(runs: list[Json]) -> str:
    worst: dict[str, float] = {}
    for run in runs:
        side = f"at `{run['durability']}`" if run["durability"] else "on Kafka"
        worst[side] = max(worst.get(side, 0), run.get("p99_ms", 0))
    return ", ".join(f"{ms:.0f} ms {side}" for side, ms in worst.items()) or "not measured"


def shown(name: str, tables: list[Table], output: Path) -> Iterator[str]:
    def image(stem: str, title: str, svg: str) -> str:
        (output / f"{stem}.svg").write_text(svg)
        return f"![{title}]({output.name}/{stem}.svg)"

    # They may show another build.
    for stem in (name, f"{name}_curves"):
        (output / f"{stem}.svg").unlink(missing_ok=True)
    if not tables:
        return
    if name == "java":
        yield image("java_curves", curves.TITLE, curves.draw(tables))
    if name in CHARTS:
        note = f"Random keys on {PARTITIONS} partitions, records of {RECORD_BYTES:,} bytes."
        if (rounds := len(tables[0].rows[0].runs)) > 1:
            note += f" Bars are medians of {rounds} rounds; lines span the lowest and the highest."
        yield image(name, CHARTS[name], chart.draw(CHARTS[name], note, tables))
    elif name == "jobs":
        rows = [[it.load, *(f"{rate} ({cpu})" for _, rate, cpu in it.cells())] for it in tables]
        yield markdown(["operations a second (µs of the broker's CPU for each)", *(row.label for row in tables[0].rows)], rows)
    else:
        yield from (markdown(it.head(), it.cells()) for it in tables)


def losses_in(table: Table) -> Iterator[list[str]]:
    """Kafka stands against both durabilities, and Redis against the one that it was set to."""
    ours = [row for row in table.rows if row.runs[0].get("broker") == "Corelog"]
    others = [row for row in table.rows if row.runs[0].get("broker", "Corelog") != "Corelog"]
    # At full speed the sides do different amounts of work, so their shares of a core rank nothing.
    unranked = (BROKER_CPU, CLIENT_CPU) if THROUGHPUT in table.columns else ()
    for column, theirs in product((it for it in table.columns if it not in unranked), others):
        their = statistics.median(theirs.values(column))
        worse = []
        for row in ours:
            our, durability = statistics.median(row.values(column)), row.runs[0]["durability"]
            loss = their - our if column.what == THROUGHPUT.what else our - their
            if theirs.runs[0]["durability"] in (None, durability) and loss > LEAST_LOSS * their:
                worse.append(f"{our / their:.2f}× at `{durability}`")
        if worse:
            yield [table.load, column.what, theirs.runs[0]["broker"], ", ".join(worse)]
