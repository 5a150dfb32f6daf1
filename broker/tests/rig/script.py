"""The command line and the folder of a script."""

import argparse
import resource
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from launcher import Failed

from . import ROOT


def command_line(description: str | None) -> argparse.ArgumentParser:
    """With `--binaries`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binaries", type=absolute, default=ROOT / "target/release", help="the folder of the programs")
    return parser


def absolute(path: str) -> Path:
    return Path(path).resolve()


@contextmanager
def kept_on_failure(parent: Path | None = None, keep: bool = False) -> Iterator[Path]:
    """A new folder, which stays if the block fails, or with `keep`."""
    folder = Path(tempfile.mkdtemp(prefix=f"corelog-{Path(sys.argv[0]).stem}-", dir=parent)).resolve()
    try:
        yield folder
    except Failed as why:
        raise Failed(f"FAILED: {why}\nThe files and logs stay in {folder}") from None
    if not keep:
        shutil.rmtree(folder)


def allow_all_open_files() -> None:
    """Child processes inherit the limit."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
