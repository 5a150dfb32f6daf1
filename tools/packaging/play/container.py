"""Runs the image's programs with their own root directory, host name, address and user."""

import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event, Thread

from checks import require, run
from image import Image
from network import GATEWAY, Network

# systemd's default, which a container runtime passes on to pods.
MEMLOCK_BYTES = 8 << 20
# The only setting that a play adds. Each start on a new volume would write 256 MiB for each core.
SMALL_JOURNALS = {"CORELOG_JOURNAL_FILE_BYTES": "8MiB"}


@dataclass
class Host:
    image: Image
    network: Network
    directory: Path


@dataclass
class Probe:
    passes: Callable[["Container"], bool]
    period_s: float
    failures_max: int


@dataclass
class Spec:
    """What a manifest says about one container."""

    name: str
    user: str
    environment: dict[str, str] = field(default_factory=dict)
    # By mount point.
    volumes: dict[str, Path] = field(default_factory=dict)
    resolver_options: str = ""
    is_read_only: bool = False
    grace_s: float = 10
    readiness: Probe | None = None
    liveness: Probe | None = None


class Container:
    def __init__(self, host: Host, spec: Spec) -> None:
        self.spec, self.address = spec, host.network.attach()
        self.ready_since: float | None = None
        self._host, self._root = host, host.directory / self.address
        self._process: subprocess.Popen[bytes] | None = None
        self._is_live, self._stopping = True, Event()
        self._probes: list[Thread] = []

        run("cp", "--archive", str(host.image.root), str(self._root))
        (self._root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {spec.name}\n")
        resolver = f"nameserver {GATEWAY}\n{spec.resolver_options}"
        (self._root / "etc/resolv.conf").write_text(resolver)
        for target in spec.volumes:
            (self._root / target.lstrip("/")).mkdir(parents=True, exist_ok=True)

    def command(self, *program: str) -> list[str]:
        """The command that runs a program in the container, without any capabilities."""
        image, spec, root = self._host.image, self.spec, str(self._root)
        steps = [
            ["hostname", spec.name],
            ["mount", "-o", "bind,ro" if spec.is_read_only else "bind", root, root],
            ["mount", "-o", "bind,ro", str(image.usr), f"{root}/usr"],
        ]
        shared = {path: Path(path) for path in ("/proc", "/sys", "/dev/null", "/dev/urandom")}
        for target, source in (shared | spec.volumes).items():
            steps.append(["mount", "--bind", str(source), root + target])
        script = " && ".join([*map(shlex.join, steps), 'exec "$@"'])
        user, _, group = spec.user.partition(":")
        environment = image.environment | SMALL_JOURNALS | spec.environment
        return [
            *("ip", "netns", "exec", self.address, "unshare", "--uts", "sh", "-c", script, "sh"),
            *("prlimit", f"--memlock={MEMLOCK_BYTES}"),
            *("unshare", f"--root={root}", f"--wd={image.workdir}"),
            *("setpriv", f"--reuid={user}", f"--regid={group or 0}", "--clear-groups"),
            *("--no-new-privs", "--bounding-set=-all"),
            *("env", "-i", *map("=".join, environment.items()), *program),
        ]

    def start(self) -> None:
        with (self._host.directory / f"{self.spec.name}.log").open("a") as log:
            command = self.command(*self._host.image.entrypoint)
            self._process = subprocess.Popen(command, stdout=log, stderr=log)
        for probe, report in (
            (self.spec.readiness, self._set_ready),
            (self.spec.liveness, self._set_live),
        ):
            if probe:
                self._probes.append(Thread(target=self._watch, args=(probe, report), daemon=True))
                self._probes[-1].start()

    def check(self) -> None:
        """Fails where Docker or Kubernetes would restart the container."""
        require(self._process and self._process.poll() is None, f"{self.spec.name} has exited")
        require(self._is_live, f"{self.spec.name} failed its liveness probe")

    def remove(self, *, crash: bool) -> None:
        """In a crash the network goes first, so that no connection is closed or reset."""
        self.check()
        assert self._process
        self._stopping.set()
        for probe in self._probes:
            probe.join()
        self.ready_since = None
        if crash:
            self._host.network.detach(self.address)
            self._process.kill()
            self._process.wait()
        else:
            self._process.send_signal(self._host.image.stop_signal)
            status = self._process.wait(self.spec.grace_s)
            require(status == 0, f"{self.spec.name} stopped with {status}")
            self._host.network.detach(self.address)
        shutil.rmtree(self._root)

    def _watch(self, probe: Probe, report: Callable[[bool], None]) -> None:
        failures = 0
        while not self._stopping.wait(probe.period_s):
            failures = 0 if probe.passes(self) else failures + 1
            if failures in (0, probe.failures_max):
                report(failures == 0)

    def _set_ready(self, passed: bool) -> None:
        self.ready_since = (self.ready_since or time.monotonic()) if passed else None

    def _set_live(self, passed: bool) -> None:
        self._is_live &= passed
