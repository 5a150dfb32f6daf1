"""What breaks users fails; other additions pass."""

import re
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path

from interface import Interface, read_list, write_list
from outputs import add_help, add_json, add_metrics, add_settings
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


def settings(interface: Interface, text: str) -> None:
    add_settings(interface, "x", text)


def rust(interface: Interface, page: str) -> None:
    declared = re.search(r"pub (enum|trait)", page)
    kind = declared[1] if declared else "struct"
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "index.html").write_text(f'<dt><a class="{kind}" href="a.html">Old</a></dt>')
        Path(folder, "a.html").write_text(page)
        found = Crate(Path(folder)).interface
    interface.forms, interface.aliases = found.forms, found.aliases


def member(anchor: str, code: str) -> str:
    return f'<section id="{anchor}" class=""><h4 class="code-header">{code}</h4></section>'


def item(code: str) -> str:
    code = re.sub(r"#\[\w+\]", r'<div class="code-attribute">\g<0></div>', code)
    return f'<pre class="rust item-decl"><code>{code}</code></pre>'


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

    def test_a_changed_default_fails_whatever_the_value_in_force(self) -> None:
        before = '[{"name": "a", "type": "long", "default": "1", "value": "2"}]'
        found = breaks(settings, before, before.replace("1", "3"))
        self.assertEqual(found, ['changed: x a default was `"1"`, is `"3"`'])
        self.assertEqual(breaks(settings, before, before.replace("2", "3")), [])

    def test_an_exhaustive_type_cannot_grow(self) -> None:
        for code, addition in (
            ("pub struct Old&lt;T&gt; { pub a: T, %s }", "pub b: u8,"),
            ("pub struct Old { pub a: u8, %s }", "/* private fields */"),
            ("pub struct Old(pub u8%s);", ", pub u8"),
            ("pub struct Old(pub u8%s);", ", _"),
            ("pub struct Old%s", " { pub a: u8 }"),
            ("%spub struct Old { pub a: u8 }", "#[non_exhaustive]"),
            ("pub enum Old { A = 1, %s }", "B = 2,"),
            ("pub enum Old { #[non_exhaustive] A { a: u8 }, %s }", "B,"),
            ("pub enum Old { A, %s }", "// some variants omitted"),
        ):
            with self.subTest(code % addition):
                self.assertTrue(breaks(rust, item(code % ""), item(code % addition)))
                code_open = "#[non_exhaustive]" + code
                self.assertFalse(breaks(rust, item(code_open % ""), item(code_open % addition)))

    def test_a_struct_with_private_fields_can_grow(self) -> None:
        page = item("pub struct Old { %s /* private fields */ }")
        self.assertEqual(breaks(rust, page % "", page % "pub a: u8,"), [])

    def test_an_exhaustive_variant_cannot_grow(self) -> None:
        def page(variant: str) -> str:
            return item(f"#[non_exhaustive]pub enum Old {{ {variant} }}") + member("variant.A", "A")

        one, two, mark = "A { a: u8 }", "A { a: u8, b: u8 }", "#[non_exhaustive]"
        self.assertTrue(breaks(rust, page("A"), page(one)))
        self.assertTrue(breaks(rust, page(one), page(two)))
        self.assertTrue(breaks(rust, page(one), page(mark + one)))
        self.assertFalse(breaks(rust, page(mark + one), page(mark + two)))

    def test_a_trait_cannot_require_more(self) -> None:
        empty = item("pub trait Old {}")
        required = empty + '<h2 id="required-methods">' + member("tymethod.f", "fn f()")
        provided = empty + '<h2 id="provided-methods">' + member("method.f", "fn f()")
        self.assertEqual(breaks(rust, empty, required), ["changed: Old requires `f` too"])
        self.assertTrue(breaks(rust, provided, required))
        self.assertFalse(breaks(rust, empty, provided))
        self.assertFalse(breaks(rust, required, provided))
