"""Runs the image's programs with their own root directory, host name, address and user."""

import shlex
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event, Thread

import seccomp
from checks import run
from image import Image
from launcher import Process, require
from network import GATEWAY, Network
from rig.metrics import scrape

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
    passes: Callable[[Container], bool]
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
    # None stands for the image's entrypoint, and for the engine's default profile.
    entrypoint: list[str] | None = None
    seccomp_profile: Path | None = None
    arguments: list[str] = field(default_factory=list)
    # As Docker 20.10 does. A call that the profile does not list then fails with EPERM.
    ignores_default_errno: bool = False


class Container:
    def __init__(self, host: Host, spec: Spec) -> None:
        self.spec, self.address = spec, host.network.attach()
        self.ready_since: float | None = None
        self.host, self._root = host, host.directory / self.address
        self.log = host.directory / f"{spec.name}.log"
        self._process: Process | None = None
        self._is_live, self._stopping = True, Event()
        self._probes: list[Thread] = []

        run("cp", "--archive", str(host.image.root), str(self._root))
        (self._root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {spec.name}\n")
        resolver = f"nameserver {GATEWAY}\n{spec.resolver_options}"
        (self._root / "etc/resolv.conf").write_text(resolver)
        bpf = seccomp.to_bpf(spec.seccomp_profile, spec.ignores_default_errno)
        self.copy_in("/.seccomp", seccomp.LAUNCHER.format(bpf))
        for target in spec.volumes:
            (self._root / target.lstrip("/")).mkdir(parents=True, exist_ok=True)

    def copy_in(self, path: str, script: str) -> None:
        """Adds an executable file, which appears whole."""
        partial = self._root / ".partial"
        partial.write_text(script)
        partial.chmod(0o755)
        partial.rename(self._root / path.lstrip("/"))

    def command(self, *program: str) -> list[str]:
        """The command that runs a program in the container, without any capabilities."""
        image, spec, root = self.host.image, self.spec, str(self._root)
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
            *("--no-new-privs", "--bounding-set=-all", "/.seccomp"),
            *("env", "-i", *map("=".join, environment.items()), *program),
        ]

    def start(self) -> None:
        entrypoint = self.spec.entrypoint or self.host.image.entrypoint
        command = self.command(*entrypoint, *self.spec.arguments)
        self._process = Process(command, self.log, name=self.spec.name)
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

    def check_io_engine(self) -> None:
        """The shipped profile gives io_uring, and the default one epoll."""
        found = set(scrape(f"{self.address}:9191", "shard_uses_epoll").values())
        expected = 0 if self.spec.seccomp_profile else 1
        require(found == {expected}, f"{self.spec.name} has corelog_shard_uses_epoll {found}")

    def remove(self, *, crash: bool) -> None:
        """In a crash the network goes first, so that no connection is closed or reset."""
        self.check()
        assert self._process
        self._stopping.set()
        for probe in self._probes:
            probe.join()
        self.ready_since = None
        if crash:
            self.host.network.detach(self.address)
            self._process.close()
        else:
            status = self._process.stop(self.host.image.stop_signal, self.spec.grace_s)
            require(status == 0, f"{self.spec.name} stopped with {status}")
            self.host.network.detach(self.address)
        shutil.rmtree(self._root)

    def _watch(self, probe: Probe, report: Callable[[bool], None]) -> None:
        failures = 0
        while not self._stopping.wait(probe.period_s):
            failures = 0 if probe.passes(self) else failures + 1
            if failures in (0, probe.failures_max):
                report(failures == 0)

    def _set_ready(self, passed: bool) -> None:
        self.ready_since = (self.ready_since or time.time()) if passed else None

    def _set_live(self, passed: bool) -> None:
        self._is_live &= passed
