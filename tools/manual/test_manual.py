"""The checks of the manual fail where a page is wrong."""

import os
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "broker/tests"))
import links
from launcher import Failed
from page import Page
from session import Session
from steps import Guide, Output

TARGET = "# A `full` disk\n## Twice\n## Twice\n```sh\n# comment\n```\n"


def broken_links(name: str, text: str) -> list[str]:
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        (root / "docs").mkdir()
        (root / "docs/a.md").write_text(TARGET)
        (root / name).write_text(text)
        return [problem.split()[-1] for problem in links.check(root)[1]]


def block(language: str, text: str) -> str:
    return f"```{language}\n{text}\n```\n"


class Links(unittest.TestCase):
    def test_a_page_links_only_files_and_headings_that_exist(self) -> None:
        good = ["docs", "docs/a.md#a-full-disk", "docs/a.md#twice-1", "https://example.com/b.md"]
        bad = ["a.md", "docs/a.md#comment", "docs/a.md#twice-2", "#twice", "chart.svg"]
        text = "`[code](none)` " + " ".join(f"[`text`]({link})" for link in good + bad)
        self.assertEqual(broken_links("b.md", text), bad)

    def test_messages_name_only_pages_and_headings_that_exist(self) -> None:
        text = """see /usr/share/doc/corelog/docs/a.md#twice, a.md#once and other/a.md.
            //! See "A full
            //! disk" in `docs/a.md`.
            "see \\"An empty \\
             disk\\" in the manual's a.md" """
        bad = ["a.md#once", "other/a.md", "a.md#an-empty-disk"]
        self.assertEqual(broken_links("b.rs", text), bad)


class Steps(unittest.TestCase):
    def test_output_has_its_words_in_order(self) -> None:
        output = Output("took 1.5 s\n...\nid ... is live")
        self.assertIsNone(output.missing_line("first\ntook   20 s\nid x7 is live"))
        self.assertTrue(output.missing_line("id x7 is live\ntook 20 s"))
        self.assertTrue(Output("healthy").missing_line("not healthy"))
        self.assertTrue(Output("100", is_exact=True).missing_line("99"))

    def test_a_block_is_left_out_only_with_a_reason(self) -> None:
        guide = Guide(Page("a", "<!-- not run: it needs Docker -->\n" + block("sh", "docker ps")))
        self.assertEqual((guide.steps, guide.not_run), ([], ["a:2: it needs Docker"]))
        for text in block("bash", "ls"), block("go", ""), "<!-- not run -->", "<!-- retyr -->":
            with self.subTest(text), self.assertRaises(Failed):
                Guide(Page("a", text))


@unittest.skipUnless("CORELOG_TEST_GUIDES" in os.environ, "`.ci/nightly guides` runs these as root")
class Sessions(unittest.TestCase):
    def follow(self, text: str) -> None:
        guide, programs = Guide(Page("a", text)), Path(os.environ["CORELOG_TEST_GUIDES"]).resolve()
        with Session.open(guide, programs, programs, verbose=False) as session:
            for step in guide.steps:
                session.run(step)

    def test_a_wrong_page_fails_at_its_block(self) -> None:
        for text in (
            block("sh", "false | cat\ntrue"),
            block("sh", "echo one") + block("text", "two"),
            block("sh", "echo denied  # fails with denied"),
            block("sh", "false  # fails with denied"),
            block("sh", "corelog-broker --no-such-flag &"),
            "<!-- fails -->\n" + block("sh", "true"),
        ):
            with self.subTest(text), self.assertRaisesRegex(Failed, r"^a:\d"):
                self.follow(text)

    def test_blocks_share_a_shell_and_leave_no_files(self) -> None:
        with tempfile.TemporaryDirectory(dir=Path.home()) as directory:
            self.follow(block("sh", f"file={directory}/new") + block("sh", 'touch "$file"'))
            self.assertEqual(os.listdir(directory), [])
