"""What the Python scripts that run real brokers share, on top of `launcher.py`.

A script imports both after it has added `broker/tests` to `sys.path`. `bench/scripts` has links instead.
Only `verified_load` needs more than the standard library.
"""

from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]

Json = dict[str, Any]
