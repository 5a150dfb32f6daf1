"""Tests launcher.py, and what needs no broker in `rig`: python3 -B broker/tests/test_launcher.py"""

import signal
import socket
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from subprocess import PIPE

from launcher import Failed, Process, StandaloneBroker, attempt, free_ports, run, until
from rig.background import Background, LineProducer
from rig.proxy import Proxy
from rig.wire import host_and_port

# Prints its own id and its child's.
WITH_A_CHILD = "sleep 600 & echo $$ $!; wait"


def shell(script: str) -> list[str]:
    return ["sh", "-c", script, "sh"]


def wait_until_ended(pids: str) -> None:
    def has_ended(pid: str) -> bool:
        try:
            return ") Z " in Path(f"/proc/{int(pid)}/stat").read_text()
        except FileNotFoundError:
            return True

    assert pids
    until(f"{pids} have ended", lambda: all(map(has_ended, pids.split())))


class LauncherTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.log = Path(directory.name, "log")

    def start(self, script: str) -> Process:
        process = Process(shell(script), self.log, stdin=PIPE, stdout=PIPE)
        self.addCleanup(process.close)
        return process

    def start_script(self, source: str) -> Process:
        prelude = f"from launcher import *\ncommand = {shell(WITH_A_CHILD)}\n"
        command = [sys.executable, "-Buc", prelude + source]
        script = Process(command, self.log, stdin=PIPE, stdout=PIPE, cwd=Path(__file__).parent)
        self.addCleanup(script.close)
        return script

    def test_readiness_ignores_what_an_earlier_process_logged(self) -> None:
        for port in "12":
            process = self.start(f"echo port {port} >&2; read _")
            self.assertEqual(process.wait_for_log(r"port (\d)")[1], port)
        self.assertEqual(self.log.read_text(), "port 1\nport 2\n")

    def test_an_early_exit_is_reported_with_its_cause(self) -> None:
        process = self.start("echo no disk >&2; exit 3")
        with self.assertRaisesRegex(Failed, "^sh ended at its start: no disk$"):
            process.wait_for_log("ready")
        process.write_line("request")
        with self.assertRaisesRegex(Failed, "^sh has ended with status 3: no disk$"):
            process.read_line()

    def test_waits_end_at_their_deadline(self) -> None:
        process = self.start("printf half; echo recovering >&2; read _")
        process.wait_for_log("recovering")
        with self.assertRaisesRegex(Failed, "within 0 s that sh is ready: recovering"):
            process.wait_for_log("ready", 0)
        with self.assertRaisesRegex(Failed, "no line within 0 s: recovering"):
            process.read_line(0)
        with self.assertRaisesRegex(Failed, "that it exists .*No such file"):
            until("it exists", self.log.with_name("missing").stat, 0)

    def test_stop_returns_the_exit_status(self) -> None:
        process = self.start(f"trap 'exit 7' TERM; {WITH_A_CHILD}")
        pids = process.read_line()
        self.assertEqual(process.stop(), 7)
        wait_until_ended(pids)

    def test_a_process_that_does_not_stop_is_killed(self) -> None:
        process = self.start(f"trap '' TERM; {WITH_A_CHILD}")
        pids = process.read_line()
        with self.assertRaisesRegex(Failed, "sh did not end within 0 s"):
            process.stop(timeout=0)
        wait_until_ended(pids)

    def test_an_exception_kills_a_paused_process_and_its_children(self) -> None:
        with self.assertRaises(KeyError), self.start(WITH_A_CHILD) as process:
            pids = process.read_line()
            process.send_signal(signal.SIGSTOP)
            raise KeyError
        wait_until_ended(pids)

    def test_no_process_outlives_a_killed_script(self) -> None:
        for how in signal.SIGTERM, signal.SIGKILL:
            script = self.start_script("it = Process(command, stdout=PIPE); print(it.read_line()); input()")
            pids = script.read_line()
            self.assertEqual(script.stop(how), -how)
            wait_until_ended(pids)

    def test_a_signal_lets_a_script_clean_up(self) -> None:
        script = self.start_script("end_by_signals()\ntry: signal.raise_signal(signal.SIGTERM)\nfinally: print('clean')")
        self.assertEqual((script.read_line(), script.wait_for_exit()), ("clean", 1))

    def test_a_process_outlives_the_thread_that_started_it(self) -> None:
        with ThreadPoolExecutor(1) as pool:
            process = pool.submit(self.start, "cat").result()
        process.write_line("one\ntwo")
        self.assertEqual((process.read_line(), process.read_line()), ("one", "two"))

    def test_run_returns_the_output_or_names_the_failure(self) -> None:
        self.assertEqual(run(shell("echo out; echo error >&2"), 60), "out\nerror\n")
        with self.assertRaisesRegex(Failed, "^sh: no disk$"):
            run(shell("echo starting; echo sh: no disk; exit 1"), 60)
        with self.assertRaisesRegex(Failed, "^there is no .*/log$"):
            run([self.log], 60)
        with self.assertRaisesRegex(Failed, "cannot be started: Permission denied"):
            run([self.log.parent], 60)

    def test_attempt_returns_a_failure_but_does_not_wait_for_ever(self) -> None:
        ended = attempt(shell("cat; echo error >&2; exit 3"), "input")
        self.assertEqual((ended.returncode, ended.stdout, ended.stderr), (3, b"input", b"error\n"))
        with self.assertRaisesRegex(Failed, "^`sh -c sleep 600 sh` did not end within 0 s$"):
            attempt(shell("sleep 600"), timeout=0)

    def test_an_error_in_the_background_fails_the_block(self) -> None:
        with self.assertRaisesRegex(Failed, "division by zero"), Background(lambda it: it.wait() / 0):
            pass

    def test_a_line_producer_counts_the_lines_that_its_client_gets(self) -> None:
        with LineProducer(shell("cat >&2"), self.log, 1000, lambda it: b"%d" % it) as producer:
            until("lines are sent", lambda: producer.sent > 10)
            self.assertEqual(producer.finish(), 0)
        self.assertEqual([*map(int, producer.logged().split())], [*range(producer.sent)])

    def test_a_proxy_relays_until_it_is_switched(self) -> None:
        for delay_s in 0, 0.001:
            with socket.create_server(("127.0.0.1", 0)) as server, closing(Proxy(delay_s=delay_s)) as proxy:
                proxy.switch("{}:{}".format(*server.getsockname()))
                with socket.create_connection(host_and_port(proxy.address)) as client, server.accept()[0] as served:
                    client.sendall(b"?")
                    served.sendall(served.recv(1) + b"!")
                    self.assertEqual(client.recv(2, socket.MSG_WAITALL), b"?!")
                    proxy.switch(None)
                    self.assertEqual((client.recv(1), served.recv(1)), (b"", b""))

    def test_a_broker_has_the_addresses_that_it_prints(self) -> None:
        with StandaloneBroker(shell("echo kafka a:1; echo http a:2; sleep 600")) as broker:
            self.assertEqual(broker.addresses, {"kafka": "a:1", "http": "a:2"})

    def test_a_failed_start_of_a_broker_quotes_its_log_and_leaves_no_process(self) -> None:
        with self.assertRaises(ValueError):
            StandaloneBroker(shell("echo $$ >&2; echo nonsense; sleep 600"), self.log)
        wait_until_ended(self.log.read_text())
        with self.assertRaisesRegex(Failed, "cause\nremedy"):
            StandaloneBroker(shell("echo cause >&2; echo remedy >&2"), self.log)

    def test_free_ports_are_distinct(self) -> None:
        self.assertEqual(len(set(free_ports(200))), 200)


if __name__ == "__main__":
    unittest.main()
