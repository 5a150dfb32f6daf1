"""A public interface as a list of entries, and its comparison with a recorded list."""

import re
from dataclasses import dataclass, field
from pathlib import Path

# A name and its form: a type, a signature, or nothing. In a form, `_` stands for any type.
Entry = tuple[str, str]
# Ends the name of an entry that lists a trait's required items. The list may shrink.
REQUIRES = " requires"


@dataclass
class Interface:
    """What one build shows of one interface."""

    forms: dict[str, set[str]] = field(default_factory=dict)
    # JSON paths that were null or empty in this run, so their contents cannot be checked.
    empty: set[str] = field(default_factory=set)
    # All public names of each Rust type that has several.
    aliases: dict[str, set[str]] = field(default_factory=dict)

    def add(self, name: str, form: str = "") -> None:
        self.forms.setdefault(name, set()).add(form)

    def breaks(self, recorded: set[Entry]) -> list[str]:
        """One message for each recorded entry that was removed or changed."""
        messages = []
        for name, form in sorted(recorded):
            found = self.forms.get(name)
            if found is None:
                if not self._is_in_empty_value(name):
                    messages.append(f"removed: {name} {form}".rstrip())
            elif name.endswith(REQUIRES):
                added = {item for it in found for item in it.split()} - set(form.split())
                messages += [f"changed: {name} `{item}` too" for item in sorted(added)]
            elif found != {"_"} or name not in self.empty:
                if form in found or any(self._matches(form, it) for it in found):
                    continue
                now = "` or `".join(sorted(found))
                messages.append(f"changed: {name} was `{form}`, is `{now}`")
        return messages

    def additions(self, recorded: set[Entry]) -> set[Entry]:
        names = {name for name, _ in recorded}
        return {
            (name, form)
            for name, forms in self.forms.items()
            for form in forms
            if form != "_" or (len(forms) == 1 and name not in names)
        } - recorded

    def _is_in_empty_value(self, name: str) -> bool:
        """Whether the nearest enclosing value is empty in every place where it occurs."""
        for step in reversed(list(re.finditer(r"\.|\[\]|$", name))):
            outer = name[: step.start()]
            if self.forms.get(outer, set()) - {"_"}:
                return False
            if outer in self.empty:
                return True
        return False

    def _matches(self, recorded: str, found: str) -> bool:
        def pattern(word: str) -> str:
            if word == "_":
                return "[^;]+"
            return "(?:" + "|".join(map(re.escape, self.aliases.get(word, {word}))) + ")"

        words = re.findall(r"\w+|\W", recorded)
        return re.fullmatch("".join(map(pattern, words)), found) is not None


def read_list(path: Path) -> set[Entry]:
    lines = (line.partition(" = ") for line in path.read_text("utf-8").splitlines())
    return {(name, form) for name, _, form in lines}


def write_list(path: Path, entries: set[Entry]) -> None:
    lines = (f"{name} = {form}\n" if form else f"{name}\n" for name, form in sorted(entries))
    path.write_text("".join(lines), "utf-8")
