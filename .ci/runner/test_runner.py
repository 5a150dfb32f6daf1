"""Runs both scripts on small tables, in a checkout and a cache of their own."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

from job import Job
from record import Record, Result
from schedule import Schedule, minutes_for
from table import Suite, Table
from workspace import CHECKOUT


class Scripts(unittest.TestCase):
    def setUp(self) -> None:
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.checkout = self.top / "checkout"
        shutil.copytree(CHECKOUT / ".ci", self.checkout / ".ci")
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.environment = {"PATH": path, "XDG_CACHE_HOME": str(self.top), "HOME": str(self.top)}
        self.call("git init --initial-branch main")

    def plant(self, script: str, **suites: dict[str, object]) -> None:
        lines = ['areas = { all = "lock", code = "src" }']
        for name, fields in suites.items():
            row = {"about": "", "commands": "true", "minutes": 1} | fields
            lines += [f"[{script}.{name.replace('_', '-')}]", *(f"{it} = {json.dumps(row[it])}" for it in row)]
        (self.checkout / ".ci/suites.toml").write_text("\n".join(lines))
        self.call("git add . && git -c user.name=a -c user.email=a@example.com commit --allow-empty -m table")

    def call(self, command: str, status: int = 0) -> str:
        done = subprocess.run(
            ["bash", "-c", command], cwd=self.checkout, env=self.environment, capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout

    def recorded(self, script: str) -> dict[str, Result]:
        return Record(self.top / f"corelog-ci/results/{script}.jsonl").latest

    def results(self, script: str) -> dict[str, str]:
        return {name: it.result for name, it in self.recorded(script).items()}

    def test_a_failure_ends_only_its_suite_and_is_recorded_with_its_seed(self) -> None:
        fails = "echo to replay it: CORELOG_TEST_FIRST_SEED=77 CORELOG_TEST_SEEDS=1; false | cat; exit 0"
        self.plant("nightly", a={"commands": fails, "seeds": 1}, b={"needs": "no-such-program"}, c={})
        self.assertIn("1 passed, 1 failed, 1 skipped", self.call(".ci/nightly", 1))
        failure = self.recorded("nightly")["a"]
        self.assertEqual(failure.failing_seeds, [77])
        self.assertEqual(failure.commit, self.call("git rev-parse HEAD")[:12])
        self.assertIn("to replay it", Path(failure.log).read_text())
        self.assertRegex(self.call(".ci/nightly b c", 3), r"SKIPPED +b .*\n +it needs no-such-program")

    def test_a_skipped_test_is_no_pass_unless_another_suite_runs_it(self) -> None:
        skips = "echo test x ... SKIPPED a test that needs a store >&2"
        self.plant("run", a={"commands": skips}, b={"commands": skips, "may_skip": "a store"})
        self.call("bash .ci/run")
        self.assertEqual(self.results("run"), {"a": "skipped", "b": "passed"})
        self.call(".ci/run --strict", 3)

    def test_a_filter_that_selects_no_test_fails(self) -> None:
        commands = "cargo() {{ echo test result: ok. {} passed; }}; named_tests x"
        self.plant("nightly", a={"commands": commands.format(0)}, b={"commands": commands.format(1)})
        self.call(".ci/nightly", 1)
        self.assertEqual(self.results("nightly"), {"a": "failed", "b": "passed"})

    def test_a_budget_begins_with_the_suites_that_ran_longest_ago(self) -> None:
        self.plant("nightly", a={"commands": "false"}, b={}, c={}, d={"minutes": 21})
        self.call(".ci/nightly b a", 1)
        self.assertRegex(self.call(".ci/nightly --minutes 20", 1), r"(?s)== c.*== b.*== a.*need more minutes: d")
        self.call(".ci/nightly --minutes 20 d", 2)

    def test_rounds_take_new_seeds_until_the_time_is_used(self) -> None:
        commands = "echo round $first $seeds; SECONDS=$((SECONDS + 1000))"
        self.plant("nightly", a={"commands": commands, "seeds": 5})
        rounds = [it.split()[1:] for it in self.call(".ci/nightly --minutes 60").splitlines() if it.startswith("round")]
        first, seeds = map(int, rounds[0])
        self.assertEqual([int(it[0]) for it in rounds], [first, first + seeds, first + 2 * seeds])

    def test_a_name_selects_its_family_and_what_that_comes_after(self) -> None:
        self.plant(
            "run",
            build={"exports": "BUILT=yes"},
            broken={"commands": "false"},
            a={"after": "build", "commands": "printenv BUILT"},
            a_more={"after": "broken"},
            b={},
        )
        self.call(".ci/run a", 1)
        self.assertEqual(self.results("run"), {"build": "passed", "broken": "failed", "a": "passed", "a-more": "skipped"})
        self.call(".ci/run unknown", 2)

    def test_a_change_selects_the_suites_that_cover_it(self) -> None:
        self.plant("run", a={"covers": "code"}, b={"covers": "sr"}, c={"covers": "", "commands": "src/x"})
        self.assertIn("no suite covers", self.call(".ci/run --changed 2>&1"))
        self.assertEqual(self.call("mkdir src; touch src/x; .ci/run --changed --list | cut -c1"), "a\nc\n")
        self.assertEqual(self.call("touch lock; git add .; .ci/run --changed --list | cut -c1"), "a\nb\nc\n")

    def test_a_suite_in_the_background_runs_beside_the_next_and_can_fail(self) -> None:
        self.plant(
            "run",
            pipe={"commands": "mkfifo pipe"},
            a={"commands": "cat pipe; touch ended; false", "background": True},
            b={"commands": "echo greeting > pipe"},
            c={"commands": "test -e ended", "alone": True},
        )
        self.assertRegex(self.call(".ci/run", 1), r"(?s)greeting.*== c.*3 passed, 1 failed")

    def test_a_signal_ends_the_suites_and_the_run(self) -> None:
        self.plant("nightly", a={"commands": "mkfifo pipe; kill $PPID; read < pipe"}, b={})
        self.call(".ci/nightly", 1)
        self.assertEqual(self.results("nightly"), {"a": "interrupted"})

    def test_a_suite_cleans_up_after_the_reader_of_the_output_has_gone(self) -> None:
        commands = "trap 'touch ~/cleaned' EXIT; while true; do echo working; done"
        self.plant("nightly", a={"commands": commands}, b={})
        self.call("set -o pipefail; .ci/nightly | grep --quiet working", 1)
        self.assertTrue((self.top / "cleaned").exists())
        self.assertEqual(self.results("nightly"), {"a": "interrupted"})

    def test_a_suite_that_hangs_fails(self) -> None:
        with patch("sys.stdout"):
            job = Job(Suite("a", "", ""), "exec tail -f /dev/null", Result("a", "", 0), self.top / "log", timeout=0)
            self.assertEqual(job.wait().result, "failed")

    def test_the_status_needs_a_pass_of_every_suite_on_this_commit(self) -> None:
        self.plant("nightly", a={}, b={})
        self.call(".ci/nightly a; .ci/nightly --status", 1)
        self.call(".ci/nightly b; .ci/nightly --status")
        self.plant("nightly", a={}, b={})
        self.call(".ci/nightly --status", 1)
        self.call("touch new; .ci/nightly; .ci/nightly --status", 1)

    def test_no_cut_line_or_later_seed_hides_a_failure(self) -> None:
        fails = "test ! -e $HOME/fails || { echo to replay it: CORELOG_TEST_FIRST_SEED=7 CORELOG_TEST_SEEDS=1; false; }"
        self.plant("nightly", a={"commands": fails}, b={})
        self.call(".ci/nightly; printf '{\\377' >> $HOME/corelog-ci/results/nightly.jsonl")
        self.call("touch $HOME/fails; .ci/nightly a; .ci/nightly --status", 1)
        self.assertIn("failing seeds: [7]", self.call("rm $HOME/fails; .ci/nightly a; .ci/nightly --status", 1))

    def test_a_checkout_that_changes_during_a_run_credits_no_commit(self) -> None:
        self.plant("nightly", a={"commands": "touch new"})
        self.call("CARGO_TARGET_DIR=t .ci/nightly; rm new; .ci/nightly --status", 1)


class Budget(unittest.TestCase):
    def test_only_suites_that_fit_the_remaining_time_start(self) -> None:
        suites = [Suite(str(it), "", "", minutes=it) for it in (12, 9, 8, 1)]
        started: list[int] = []
        schedule = Schedule(Table(CHECKOUT / ".ci/suites.toml", "nightly"), Record(Path(os.devnull)), "")
        self.enterContext(patch("time.monotonic", lambda: 60 * sum(started)))
        self.enterContext(patch.object(schedule, "_start", lambda _, minutes: started.append(minutes)))
        schedule.run(suites, 20)
        self.assertEqual(started, [12, 8])

    def test_simulations_share_the_spare_time(self) -> None:
        simulation, other = Suite("", "", "", minutes=10, seeds=1), Suite("", "", "", minutes=20)
        self.assertEqual(minutes_for(simulation, [other, simulation], 100, 100), 40)
        self.assertEqual(minutes_for(simulation, [other], 5, 5), 5)


class RealTable(unittest.TestCase):
    def test_every_row_is_valid(self) -> None:
        for script in "run", "nightly":
            table = Table(CHECKOUT / ".ci/suites.toml", script)
            earlier: set[str] = set()
            for suite in table.suites.values():
                with self.subTest(suite.name):
                    subprocess.run(["bash", "-n", "-c", suite.commands], check=True)
                    self.assertEqual(suite.minutes > 0, script == "nightly")
                    self.assertLessEqual(set(suite.after.split()), earlier)
                    for path in table.patterns(suite):
                        self.assertTrue("*" in path or (CHECKOUT / path).exists(), path)
                # Nightly suites run in any order.
                if script == "run" and not suite.background:
                    earlier.add(suite.name)
