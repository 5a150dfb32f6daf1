"""The public Rust paths, read from rustdoc's HTML: its JSON needs a nightly compiler."""

import html
import re
from pathlib import Path

from interface import REQUIRES, Interface

# rustdoc prints an item of an inner crate from compiled metadata, with `Self` and type aliases
# expanded. Types that consist of these words read the same either way.
PLAIN_WORD = re.compile(
    r"[uif]\d+|[ui]size|\d+|bool|str|mut|self|String|Vec|Option|Duration|Path|PathBuf|Bytes"
    r"|SocketAddr|Offset|Timestamp|LeaderEpoch|BrokerId|ShardId|TopicId|PartitionIndex|ErrorCode"
    r"|ProducerId|ProducerEpoch"
)
# Traits of the compiler, and those that follow from a type's private fields and rarely matter.
IGNORED_TRAIT = re.compile(r"Freeze|StructuralPartialEq|TrivialClone|\w*Unpin|\w*UnwindSafe")
# Marks a type or variant that may grow: it is `#[non_exhaustive]`, or has private members.
OPEN = ".."
MEMBER = re.compile(
    r'<(?:section|span) id="(impl|method|tymethod|variant|structfield|associated\w+)[.-]([^"]*)"'
    r' class="([^"]*)".*?(?:class="code-header">(.*?)</h[34]>|<code>(.*?)</code>)',
    re.DOTALL,
)


class Crate:
    """Reads one crate. With `plain_only`, each type that is not plain becomes `_`."""

    def __init__(self, folder: Path, *, plain_only: bool = False) -> None:
        self.interface = Interface()
        self._plain_only = plain_only
        self._read_module(folder / "index.html", "")

    def _read_module(self, index: Path, prefix: str) -> None:
        for row in re.findall(r"<dt[ >].*?</dt>", index.read_text("utf-8"), re.DOTALL):
            link = re.search(r'<a class="(\w+)" href="([^":]+)"[^>]*>(.*?)</a>', row)
            reexport = re.search(r'id="reexport\.(\w+)', row)
            if link is None:
                if reexport:
                    self.interface.add(prefix + reexport[1], "_")
                continue
            kind, page = link[1], index.parent / link[2]
            path = prefix + (reexport[1] if reexport else text_of(link[3]))
            if kind == "mod":
                self.interface.add(path, kind)
                self._read_module(page, f"{path}::")
            else:
                self._read_item(page.read_text("utf-8"), path, kind)

    def _read_item(self, page: str, path: str, kind: str) -> None:
        markup = page.partition('item-decl">')[2].partition("</pre>")[0]
        declaration = text_of(markup)
        if kind == "fn":
            self._add_function(path, declaration)
        elif kind in ("constant", "static"):
            self.interface.add(path, f"{kind} {self._type_after_colon(declaration)}")
        elif kind == "type":
            self.interface.add(path, f"type {self._type(declaration.partition(' = ')[2])}")
        else:
            self.interface.add(path, kind)
            members: dict[str, str] = {}
            if kind == "trait":
                self.interface.add(path + REQUIRES, " ".join(required_items(page)))
            elif kind in ("struct", "enum"):
                members = members_of(outline(markup))
                if OPEN not in members:
                    self.interface.add(f"{path} exhaustive", listed(members))
            self._read_members(page, path, members)

    def _read_members(self, page: str, path: str, members: dict[str, str]) -> None:
        page = re.split(r'<h2 id="(?:blanket-impl|implementors|foreign-impls)', page)[0]
        page = re.sub(r'<h2 id="deref-methods.*?(?=<h2 id="trait-impl)', "", page, flags=re.DOTALL)
        # After `pub use New as Old`, the impls on the page of `Old` may name either.
        name = path.rpartition("::")[2]
        names = {name, *re.findall(r'id="impl-Send-for-(\w+)', page)}
        self.interface.aliases.setdefault(name, set()).update(names)
        for kind, anchor, classes, header, code in MEMBER.findall(page):
            if "trait-impl" in classes:
                continue
            text = text_of(header or code)
            member = f"{path}::" + re.sub(r"-\d+$", "", anchor).replace(".field.", ".")
            if kind == "impl":
                self._add_impl(path, names, text)
            elif kind in ("method", "tymethod"):
                self._add_function(member, text)
            elif kind == "structfield":
                self.interface.add(f"{path}.{anchor}", self._type_after_colon(text))
            elif kind == "variant" and header:
                fields = self._types(enclosed(text[text.index("(") :])[0]) if "(" in text else ""
                form = f"variant({fields})" if fields else "variant"
                if "{" in members[anchor] or OPEN in members[anchor]:
                    form += " " + listed(members_of(members[anchor]))
                self.interface.add(member, form)
            else:
                self.interface.add(member, self._type_after_colon(text))

    def _add_impl(self, path: str, names: set[str], header: str) -> None:
        rest = skip_generics(header.partition("impl")[2])
        impl = re.match(r" (\w+)(<.*>)? for (&?)(?:'\w+ )?(?:mut )?(\w+)", rest)
        if impl and impl[4] in names and not IGNORED_TRAIT.fullmatch(impl[1]):
            arguments = self._types(enclosed(impl[2])[0]) if impl[2] else ""
            self.interface.add(f"{path} impl{impl[3]} {impl[1]}", arguments)

    def _add_function(self, path: str, header: str) -> None:
        qualifiers, rest = re.split(r"\bfn [\w#]+", header, maxsplit=1)
        parameters, result = enclosed(skip_generics(rest))
        types = self._types([re.sub(r"^.*?: ", "", it) for it in parameters])
        # A caller awaits a boxed future as it does an `async fn`.
        if boxed := re.fullmatch(r" -> Pin<Box<dyn Future<Output = (.*)>(?: \+ '\w+)?>>", result):
            qualifiers += " async"
            result = "" if boxed[1] == "()" else f"-> {boxed[1]}"
        form = "".join(f"{it} " for it in ("async", "unsafe") if it in qualifiers.split())
        form += f"fn({types})"
        if "->" in result:
            form += f" -> {self._type(result.partition('->')[2])}"
        self.interface.add(path, form)
        if "const" in qualifiers.split():
            self.interface.add(f"{path} const")

    def _types(self, types: list[str]) -> str:
        return "; ".join(filter(None, map(self._type, types)))

    def _type_after_colon(self, text: str) -> str:
        return self._type(text.partition(": ")[2].partition(" = ")[0])

    def _type(self, text: str) -> str:
        """Drops lifetimes. `;` separates parameters in the lists, so arrays read `[u8, 16]`."""
        text = re.sub(r"'\w+,? ?", "", text).replace("<>", "").strip(" ;+").replace(";", ",")
        if self._plain_only and not all(map(PLAIN_WORD.fullmatch, re.findall(r"\w+", text))):
            return "_"
        return text


def required_items(page: str) -> list[str]:
    """The methods, types and constants that each impl of a trait must have."""
    sections = "".join(it for it in page.split('<h2 id="') if it.startswith("required-"))
    return sorted(member[1] for member in MEMBER.findall(sections))


def outline(markup: str) -> str:
    """The declaration of a struct or an enum, with `OPEN` wherever it may grow."""
    markup = re.sub(r"<summary.*?</summary>", "", markup)
    markup = re.sub(r'<div class="code-attribute"> *#\[non_exhaustive\]</div>', OPEN, markup)
    markup = re.sub(r"/\* private fields \*/|// some variants omitted", OPEN, markup)
    return re.sub(r"\b(pub|struct|enum) ", "", text_of(markup))


def members_of(declaration: str) -> dict[str, str]:
    """The fields or variants in an outline, by name or position."""
    members = {OPEN: ""} if declaration.startswith(OPEN) else {}
    body = skip_generics(re.sub(r"^[. ]*\w+", "", declaration)).strip()
    parts = enclosed(body)[0] if body.startswith(("{", "(")) else []
    for position, part in enumerate(filter(None, parts)):
        if part in (OPEN, "_"):
            members[OPEN] = ""
        else:
            members[re.findall(r"[\w#]+", part)[0] if body[0] == "{" else str(position)] = part
    return members


def listed(members: dict[str, str]) -> str:
    return "{" + (OPEN if OPEN in members else ", ".join(sorted(members))) + "}"


def text_of(markup: str) -> str:
    """The code in `markup` on one line, without attributes and `where` clauses."""
    markup = re.sub(r'<div class="(where|code-attribute)">.*?</div>', "", markup, flags=re.DOTALL)
    return " ".join(html.unescape(re.sub(r"<[^>]*>|ⓘ", "", markup)).split())


def skip_generics(text: str) -> str:
    return enclosed(text)[1] if text.startswith("<") else text


def enclosed(text: str) -> tuple[list[str], str]:
    """The comma-separated parts of the bracket that opens `text`, and the text after it."""
    parts, depth, start = [], 0, 1
    for mark in re.finditer(r"->|[][<>(){},]", text):
        depth += (mark[0] in "[<({") - (mark[0] in "]>)}")
        if depth == 0 or (depth == 1 and mark[0] == ","):
            parts.append(text[start : mark.start()].strip())
            start = mark.end()
        if depth == 0:
            return parts, text[start:]
    raise ValueError(f"unbalanced brackets in rustdoc's output: {text}")
