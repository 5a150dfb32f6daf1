"""Reads a broker's HTTP port. Metrics are named without `corelog_`."""

import urllib.request
from collections import defaultdict

from launcher import START

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(address: str, path: str, timeout: float = START) -> str:
    """Raises OSError unless the request succeeds."""
    with OPENER.open(f"http://{address}/{path}", timeout=timeout) as response:
        return str(response.read(), "utf-8")


def scrape(address: str, name: str | None = None) -> dict[str, float]:
    """The samples of one metric or of all, by their names with labels."""
    starts = (f"corelog_{name} ", f"corelog_{name}{{") if name else "corelog_"
    samples = (it.rsplit(" ", 1) for it in get(address, "metrics").splitlines() if it.startswith(starts))
    return {series.removeprefix("corelog_"): float(value) for series, value in samples}


def sums(*addresses: str) -> dict[str, float]:
    """Each metric's sum over these brokers and all labels."""
    found: dict[str, float] = defaultdict(float)
    for address in addresses:
        for series, value in scrape(address).items():
            found[series.partition("{")[0]] += value
    return found
