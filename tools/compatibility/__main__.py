"""Fails if a public interface lost or changed a recorded entry. New entries pass.

It does not check:
- In `corelog-broker`'s signatures, types other than numbers, strings, ids and the like. rustdoc
  spells them differently when an item moves to an inner crate.
- Whether a future is boxed or `Send`.
- Trait bounds, hidden items, and defaults of flags, groups and clients.
- JSON values that are null or empty in a run, and the removal of the `OPTIONAL_FIELDS` in
  `programs.py`. Both can depend on timing.
- The JSON of `acl missing`, `log repair`, `cluster recover`, `cluster voters`, `broker remove`
  and `transaction abort`, and of bench runs other than the default and `--verify`.
- The labels of `corelog_connections_rejected_total`.
"""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "broker/tests"))
from interface import read_list, write_list
from launcher import Failed
from programs import Programs
from rustdoc import Crate

RECORDED = Path(__file__).parent / "recorded"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("binaries", type=Path, help="the three programs, such as target/debug")
    parser.add_argument("doc", type=Path, help="rustdoc's output, such as target/doc")
    parser.add_argument("--record", action="store_true", help="add new entries to the lists")
    arguments = parser.parse_args()

    recorded = {path.stem: read_list(path) for path in RECORDED.glob("*.txt")}
    found = {
        name: Crate(arguments.doc / name, plain_only=name == "corelog_broker").interface
        for name in ("corelog_protocol", "corelog_client", "corelog_streams", "corelog_broker")
    }
    with tempfile.TemporaryDirectory(prefix="corelog-compatibility-") as folder:
        programs = Programs(arguments.binaries.resolve(), Path(folder), recorded)
        programs.read_all()
    found |= programs.found

    failed = False
    for name, interface in found.items():
        breaks, additions = interface.breaks(recorded[name]), interface.additions(recorded[name])
        print(f"{name}: {len(recorded[name])} recorded, {len(breaks)} broken, {len(additions)} new")
        for message in breaks:
            print(f"  {message}")
            failed = True
        if arguments.record and not breaks:
            write_list(RECORDED / f"{name}.txt", recorded[name] | additions)
    if failed:
        print(f"Users rely on the entries in {RECORDED}: keep the old form beside the new one.")
    return int(failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failed, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"cannot read the interfaces: {error}")
