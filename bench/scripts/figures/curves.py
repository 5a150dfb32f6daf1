"""Draws latency against throughput as SVG, with one curve for each broker and durability."""

import math
import statistics
from collections.abc import Iterator, Sequence

from .chart import HEAD_HEIGHT, MARGIN, line, svg, text, ticks
from .tables import P50, P99, THROUGHPUT, Column, Row, Table, is_held

TITLE = "End-to-end latency against throughput, with Java's client"
# In pixels.
AXIS_LABELS, WIDTH, HEIGHT, GAP, LEGEND_WIDTH = 40, 340, 220, 30, 170
COLOURS = ("#e69f00", "#3b8eda", "#009e73")

Curves = dict[str, list[Row]]


def draw(tables: Sequence[Table]) -> str:
    """Each table of a fixed rate gives each curve a point."""
    curves: Curves = {}
    for row in (row for table in tables if P50 in table.columns for row in table.rows):
        curves.setdefault(row.label, []).append(row)
    note = "Points are medians; lines span the lowest and the highest round. Hollow: the rate was not held."
    parts = [text(MARGIN, MARGIN + 12, TITLE, "title"), text(MARGIN, MARGIN + 32, note, "note")]
    top = MARGIN + HEAD_HEIGHT
    for number, (label, colour) in enumerate(zip(curves, COLOURS, strict=False)):
        left = MARGIN + number * LEGEND_WIDTH
        parts += [point(left + 4, top - 4, colour, colour), text(left + 14, top, label)]
    for number, column in enumerate((P50, P99)):
        parts += panel(MARGIN + AXIS_LABELS + number * (AXIS_LABELS + WIDTH + GAP), top + 45, column, curves)
    return svg(TITLE, MARGIN + 2 * (AXIS_LABELS + WIDTH + GAP), top + HEIGHT + 100, parts)


def panel(left: int, top: int, column: Column, curves: Curves) -> Iterator[str]:
    """The axis of latency is logarithmic."""
    rows = [row for curve in curves.values() for row in curve]
    powers = [math.log10(value) for row in rows for value in row.values(column)]
    lowest, highest = math.floor(min(powers)), math.floor(max(powers)) + 1
    marks = ticks(max(max(row.values(THROUGHPUT)) for row in rows))

    def x(mb_per_s: float) -> float:
        return left + WIDTH * mb_per_s / marks[-1]

    def y(latency: float) -> float:
        return top + HEIGHT * (highest - math.log10(latency)) / (highest - lowest)

    yield text(left, top - 12, f"{column.what}, {column.unit}", "load")
    steps = [step * 10.0**power for power in range(lowest, highest) for step in (1, 2, 5)]
    for latency in [*steps, 10.0**highest]:
        yield line(left, y(latency), left + WIDTH, y(latency), "grid")
        yield text(left - AXIS_LABELS / 2, y(latency) + 4, f"{latency:,g}", "tick")
    yield from (text(x(mark), top + HEIGHT + 17, f"{mark:,g}", "tick") for mark in marks)
    yield text(left + WIDTH / 2, top + HEIGHT + 36, f"{THROUGHPUT.what}, {THROUGHPUT.unit}", "tick")
    for curve, colour in zip(curves.values(), COLOURS, strict=False):
        corners = []
        for row in curve:
            values = row.values(column)
            across, down = x(statistics.median(row.values(THROUGHPUT))), y(statistics.median(values))
            corners.append(f"{across:.1f},{down:.1f}")
            yield f'<path d="M{across:.1f} {y(min(values)):.1f}V{y(max(values)):.1f}" stroke="{colour}"/>'
            yield point(across, down, colour, colour if all(map(is_held, row.runs)) else "none")
        yield f'<polyline points="{" ".join(corners)}" fill="none" stroke="{colour}" stroke-width="2"/>'


def point(x: float, y: float, colour: str, fill: str) -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4" stroke="{colour}" fill="{fill}"/>'
