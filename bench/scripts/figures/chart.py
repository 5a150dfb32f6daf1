"""Draws tables as SVG: a bar for each median, and a line from the lowest round to the highest.

The chart has a background of its own, so it is readable on any page.
"""

import math
import statistics
from collections.abc import Iterator, Sequence
from html import escape

from .tables import Column, Row, Table

# In pixels.
MARGIN, LABEL_WIDTH, PANEL_WIDTH, AXIS_WIDTH = 20, 150, 220, 160
HEAD_HEIGHT, ROW_HEIGHT, BAR_HEIGHT, AXIS_HEIGHT = 58, 24, 14, 36

STYLE = """
svg { font: 13px system-ui, sans-serif }
text { fill: #1f2328 }
line { stroke: #1f2328 }
.page { fill: #ffffff; stroke: #d1d9e0 }
.title { font-size: 16px; font-weight: 600 }
.load { font-weight: 600 }
.note, .tick { fill: #59636e; font-size: 12px }
.tick { text-anchor: middle }
.grid { stroke: #d1d9e0 }
.ours { fill: #3b8eda }
.theirs { fill: #e69f00 }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc }
  line { stroke: #f0f6fc }
  .page { fill: #0d1117; stroke: #3d444d }
  .note, .tick { fill: #9198a1 }
  .grid { stroke: #3d444d }
}
"""


def draw(title: str, note: str, tables: Sequence[Table]) -> str:
    """Each table is a row of panels, one for each column, with an axis that starts at zero."""
    parts = [text(MARGIN, MARGIN + 12, title, "title"), text(MARGIN, MARGIN + 32, note, "note")]
    top = MARGIN + HEAD_HEIGHT
    for table in tables:
        parts.append(text(MARGIN, top, table.load, "load"))
        parts += [text(MARGIN, middle(top, number) + 4, row.label) for number, row in enumerate(table.rows)]
        for number, column in enumerate(table.columns):
            parts += panel(MARGIN + LABEL_WIDTH + number * PANEL_WIDTH, top, column, table.rows)
        top += (len(table.rows) + 1) * ROW_HEIGHT + AXIS_HEIGHT
        for row in (it for it in table.rows if it.title() != it.label):
            parts.append(text(MARGIN, top - 16, f"The rate was not held: {row.title()}", "note"))
            top += 16
    width = 2 * MARGIN + LABEL_WIDTH + PANEL_WIDTH * max(len(table.columns) for table in tables)
    return svg(title, width, top - MARGIN // 2, parts)


def svg(title: str, width: int, height: int, parts: Sequence[str]) -> str:
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        f"<title>{escape(title)}</title>",
        f"<style>{STYLE}</style>",
        f'<rect class="page" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="6"/>',
    ]
    return "\n".join([*head, *parts, "</svg>", ""])


def panel(left: float, top: float, column: Column, rows: Sequence[Row]) -> Iterator[str]:
    marks = ticks(max(max(row.values(column)) for row in rows))
    bottom = middle(top, len(rows) - 1) + ROW_HEIGHT / 2

    def x(value: float) -> float:
        return left + AXIS_WIDTH * value / marks[-1]

    yield text(left, top, f"{column.what}, {column.unit}")
    for mark in marks:
        yield line(x(mark), bottom, x(mark), bottom + 4, "grid")
        yield text(x(mark), bottom + 17, f"{mark:,g}", "tick")
    yield line(left, bottom, x(marks[-1]), bottom, "grid")
    yield line(left, middle(top, 0) - ROW_HEIGHT / 2, left, bottom, "grid")
    for number, row in enumerate(rows):
        values, y = row.values(column), middle(top, number)
        median = statistics.median(values)
        colour = "ours" if row.runs[0].get("broker", "Corelog") == "Corelog" else "theirs"
        size = f'width="{x(median) - left:.1f}" height="{BAR_HEIGHT}"'
        yield f'<rect class="{colour}" x="{left}" y="{y - BAR_HEIGHT / 2}" {size}/>'
        if len(values) > 1:
            yield line(x(min(values)), y, x(max(values)), y, "range")
        yield text(x(max(values)) + 5, y + 4, column.form.format(median))


def ticks(highest: float) -> list[float]:
    """At most five round numbers, from zero to at least `highest`."""
    highest = highest or 1
    power = 10.0 ** math.floor(math.log10(highest / 4))
    step = next(it * power for it in (1, 2, 2.5, 5, 10) if 4 * it * power >= highest)
    return [number * step for number in range(math.ceil(highest / step) + 1)]


def middle(top: float, row: int) -> float:
    return top + 20 + row * ROW_HEIGHT


def text(x: float, y: float, words: str, kind: str = "plain") -> str:
    return f'<text class="{kind}" x="{x:.1f}" y="{y:.1f}">{escape(words.replace("`", ""), quote=False)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, kind: str) -> str:
    return f'<line class="{kind}" x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"/>'
