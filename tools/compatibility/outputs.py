"""Turns what the programs print into entries: help, settings, metrics and JSON."""

import json
import re
from collections.abc import Iterator

from interface import Interface


def add_help(interface: Interface, command: str, text: str) -> list[str]:
    """Adds the arguments and flags in the output of `-h`, and returns the subcommands."""
    interface.add(command)
    for position, many in enumerate(re.findall(r"(?m)^  [<\[]\S+[>\]](\.\.\.)?", text), 1):
        interface.add(f"{command} argument {position}")
        if many:
            interface.add(f"{command} argument {position} repeats")
    flag = r"(?m)^  (?:(-\w), |    )(--[\w.-]+)( <)?(.*(?:\n {8}.*)*)|^  (-\w)(?= |$)"
    for short, long, value, about, only_short in re.findall(flag, text):
        interface.add(f"{command} {long or only_short}", "option" if value else "flag")
        if short:
            interface.add(f"{command} {short}", long)
        for choices in re.findall(r"\[possible values: (.*?)\]", " ".join(about.split())):
            for choice in choices.split(", "):
                interface.add(f"{command} {long} {choice}")
    commands = text.partition("\nCommands:\n")[2].partition("\n\n")[0]
    return [name for name in re.findall(r"(?m)^  (\S+)", commands) if name != "help"]


def add_settings(interface: Interface, owner: str, text: str) -> None:
    """Takes the built-in defaults. The values in force may depend on the machine."""
    for setting in json.loads(text):
        name = f"{owner} {setting['name']}"
        interface.add(name, setting["type"])
        interface.add(f"{name} default", json.dumps(setting["default"]))


def add_metrics(interface: Interface, text: str) -> None:
    """The labels of a metric are one entry: a new label changes every series."""
    family = ""
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            family, kind = line.split()[2:]
            interface.add(family, kind)
        elif line and not line.startswith("#"):
            labels = set(re.findall(r'(\w+)="(?:\\.|[^"\\])*"', line)) - {"le"}
            interface.add(f"{family} labels", "{" + ", ".join(sorted(labels)) + "}")


def add_json(interface: Interface, source: str, text: str) -> None:
    for document in documents(text):
        add_value(interface, f"{source} $", document)


def documents(text: str) -> Iterator[object]:
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]


def add_value(interface: Interface, path: str, value: object) -> None:
    if isinstance(value, dict):
        interface.add(path, "object")
        for name, inner in value.items():
            add_value(interface, f"{path}.{name}", inner)
    elif isinstance(value, list):
        interface.add(path, "array")
        if not value:
            interface.empty.add(f"{path}[]")
        for inner in value:
            add_value(interface, f"{path}[]", inner)
    elif value is None:
        interface.add(path, "_")
        interface.empty.add(path)
    else:
        names = {bool: "boolean", int: "integer", float: "number", str: "string"}
        interface.add(path, names[type(value)])
