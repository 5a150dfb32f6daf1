"""How the scripts of this folder print their figures."""

import statistics
from collections.abc import Sequence


def spread(values: Sequence[float], form: str = "{:,.0f}") -> str:
    """The median, with the lowest and the highest."""
    low, middle, high = min(values), statistics.median(values), max(values)
    return f"{form.format(middle)} ({form.format(low)} to {form.format(high)})"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Prints nothing if there are no rows."""
    if rows:
        print(markdown(head, rows), end="\n\n", flush=True)


def markdown(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "/") for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|" + "---|" * len(head), *lines[1:]])
