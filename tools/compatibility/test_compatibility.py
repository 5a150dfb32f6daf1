"""Additions pass; removals and changes fail."""

import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path

from interface import Interface, read_list, write_list
from outputs import add_help, add_json, add_metrics
from rustdoc import Crate


def breaks(read: Callable[[Interface, str], object], before: str, after: str) -> list[str]:
    old, new = Interface(), Interface()
    read(old, before)
    read(new, after)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "list.txt")
        write_list(path, old.additions(set()))
        return new.breaks(read_list(path))


def json(interface: Interface, text: str) -> None:
    add_json(interface, "x", text)


def flags(interface: Interface, text: str) -> None:
    add_help(interface, "x", text)


def rust(interface: Interface, members: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "index.html").write_text('<dt><a class="struct" href="a.html">Old</a></dt>')
        Path(folder, "a.html").write_text(members)
        found = Crate(Path(folder)).interface
    interface.forms, interface.aliases = found.forms, found.aliases


def member(anchor: str, code: str) -> str:
    return f'<section id="{anchor}" class=""><h4 class="code-header">{code}</h4></section>'


class Compatibility(unittest.TestCase):
    def test_an_added_field_passes(self) -> None:
        self.assertEqual(breaks(json, '{"a": 1}', '{"a": 2, "b": 3}'), [])

    def test_a_removed_field_fails(self) -> None:
        self.assertEqual(breaks(json, '{"a": 1}', "{}"), ["removed: x $.a integer"])

    def test_a_changed_type_fails(self) -> None:
        found = breaks(json, '{"a": 1}', '{"a": "1"}')
        self.assertEqual(found, ["changed: x $.a was `integer`, is `string`"])

    def test_null_and_empty_values_pass(self) -> None:
        full, empty = '{"a": {"b": 1}, "c": [{"d": 1}]}', '{"a": null, "c": []}'
        self.assertEqual(breaks(json, full, empty), [])
        self.assertEqual(breaks(json, empty, full), [])

    def test_one_null_does_not_hide_a_removal_or_a_change(self) -> None:
        self.assertTrue(breaks(json, '[{"a": 1}]', "[null, {}]"))
        self.assertTrue(breaks(json, "[1]", '[null, "1"]'))

    def test_a_removed_short_flag_fails(self) -> None:
        found = breaks(flags, "  -t, --topic <T>  Topic", "      --topic <NAME>  The topic")
        self.assertEqual(found, ["removed: x -t --topic"])

    def test_a_changed_metric_fails(self) -> None:
        before = '# TYPE m gauge\nm{shard="0"} 1'
        self.assertTrue(breaks(add_metrics, before, before.replace("shard", "core")))
        self.assertTrue(breaks(add_metrics, before, before.replace("gauge", "counter")))

    def test_a_removed_or_changed_method_fails(self) -> None:
        before = member("method.f", "pub fn f(a: u32)")
        self.assertEqual(breaks(rust, before, ""), ["removed: Old::f fn(u32)"])
        self.assertTrue(breaks(rust, before, before.replace("u32", "u64")))
        self.assertFalse(breaks(rust, before, before.replace("a:", "b:")))

    def test_a_renamed_type_passes_while_its_old_path_stays(self) -> None:
        before = member("method.f", "fn f(a: Old)") + member(
            "impl-Send-for-Old", "impl Send for Old"
        )
        self.assertEqual(breaks(rust, before, before.replace("Old", "New")), [])
