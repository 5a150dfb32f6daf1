"""Judges what the workers of a share group report.

A worker takes BOOTSTRAP GROUP TOPIC,TOPIC and its modes as arguments. Each record's value is a number. A worker that
acknowledges explicitly releases the numbers that end in 007 at their first delivery, and rejects those that end in 013.
It prints lines of a word and numbers:

    processed    It is about to accept or reject these records.
    accepted     The broker has confirmed their acceptance.
    rejected     The broker has confirmed their rejection.

A record that returns after a confirmation is confirmed twice. To be processed after a confirmation proves nothing,
because a client may still hold a copy from a leader that has died.
"""

from collections import Counter
from pathlib import Path

from launcher import Failed


class Ledger:
    def __init__(self) -> None:
        self.processed: set[int] = set()
        self.confirmed: set[int] = set()
        self.rejected: set[int] = set()
        # With repetitions.
        self.processings = 0
        self.confirmations_by_report: Counter[Path] = Counter()
        self._positions: Counter[Path] = Counter()

    def read(self, report: Path) -> None:
        """Takes in the new complete lines of a worker's output."""
        with report.open("rb") as file:
            file.seek(self._positions[report])
            *lines, partial = file.read().split(b"\n")
            self._positions[report] = file.tell() - len(partial)
        for word, *digits in map(bytes.split, lines):
            numbers = list(map(int, digits))
            if word == b"processed":
                self.processed.update(numbers)
                self.processings += len(numbers)
                continue
            for number in numbers:
                if number in self.confirmed:
                    raise Failed(f"record {number} returned after its acknowledgement was confirmed: {report.name}")
                self.confirmed.add(number)
            self.confirmations_by_report[report] += len(numbers)
            if word == b"rejected":
                self.rejected.update(numbers)

    def check_complete(self, produced: int) -> None:
        if wrong := sorted(self.processed ^ set(range(produced))):
            raise Failed(f"{len(wrong)} records were skipped or never produced: {wrong[:10]}")

    def check_dead_letters(self, letters: set[int]) -> None:
        if not self.rejected:
            raise Failed("no record was rejected")
        if missing := sorted(self.rejected - letters):
            raise Failed(f"{len(missing)} rejected records are not dead letters: {missing[:10]}")
        if wrong := sorted((letters & self.confirmed) - self.rejected):
            raise Failed(f"{len(wrong)} accepted records are dead letters: {wrong[:10]}")
