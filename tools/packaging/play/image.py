"""Builds a root directory from the Dockerfile's last stage.

This machine's /usr stands in for the base image.
"""

import json
import shlex
import shutil
import signal
from pathlib import Path

from checks import require_known, run
from launcher import require

AUTHORITIES = "etc/ssl/certs/ca-certificates.crt"


class Image:
    def __init__(self, dockerfile: Path, programs: Path, directory: Path) -> None:
        self.root, self.usr = directory / "root", directory / "usr"
        self.environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        self.entrypoint: list[str] = []
        self.volumes: list[str] = []
        self.health_check: list[str] = []
        self.user, self.workdir, self.stop_signal = "0:0", "/", signal.SIGTERM

        self._create_base(directory)
        run("mount", "--bind", str(self.usr), str(self.root / "usr"))
        self._programs, self._context = programs, dockerfile.parents[2]
        stage = dockerfile.read_text().rpartition("\nFROM ")[2]
        for line in stage.replace("\\\n", " ").splitlines()[1:]:
            if line and not line.startswith("#"):
                instruction, argument = line.split(maxsplit=1)
                self._apply(instruction, argument)
        run("umount", str(self.root / "usr"))

    def _create_base(self, directory: Path) -> None:
        for name in ("dev", "etc", "proc", "sys", "tmp", "usr"):
            (self.root / name).mkdir(parents=True)
        (self.root / "tmp").chmod(0o1777)
        for name in ("bin", "sbin", "lib", "lib64"):
            (self.root / name).symlink_to(f"usr/{name}")
        for name in ("dev/null", "dev/urandom", "etc/passwd", "etc/group"):
            (self.root / name).touch()
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        (self.root / "etc/nsswitch.conf").write_text("hosts: files dns\n")
        for name in ("upper", "work", "usr"):
            (directory / name).mkdir()
        layers = f"lowerdir=/usr,upperdir={directory}/upper,workdir={directory}/work"
        run("mount", "-t", "overlay", "-o", layers, "overlay", str(self.usr))

    def _apply(self, instruction: str, argument: str) -> None:
        match instruction:
            case "RUN" if argument.startswith("apt-get"):
                if "ca-certificates" in argument.split():
                    (self.root / AUTHORITIES).parent.mkdir(parents=True)
                    shutil.copy(Path("/", AUTHORITIES), self.root / AUTHORITIES)
            case "RUN":
                run("chroot", str(self.root), "/bin/sh", "-c", argument)
            case "COPY":
                *sources, target = argument.split()
                context, path = self._context, self.root / target.lstrip("/")
                if sources[0] == "--from=programs":
                    context, sources = self._programs, sources[1:]
                (path if target.endswith("/") else path.parent).mkdir(parents=True, exist_ok=True)
                for source in sources:
                    files = list(context.glob(source))
                    require(bool(files), f"there is no {source} in {context}")
                    for file in files:
                        shutil.copy(file, path)
            case "ENV":
                self.environment.update(pair.partition("=")[::2] for pair in shlex.split(argument))
            case "VOLUME":
                self.volumes += argument.split()
            case "USER":
                self.user = argument
            case "WORKDIR":
                self.workdir = argument
            case "ENTRYPOINT":
                self.entrypoint = json.loads(argument)
            case "HEALTHCHECK":
                self.health_check = json.loads(argument.partition("CMD")[2])
            case "STOPSIGNAL":
                self.stop_signal = signal.Signals[argument]
            case _:
                require_known([instruction], "EXPOSE")
