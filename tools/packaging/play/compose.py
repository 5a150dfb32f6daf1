"""Does with a compose file what Docker 20.10 does where it may not raise its own limits."""

import os
import re
import subprocess
from pathlib import Path
from typing import Any

import yaml

from checks import require_known, run
from container import MEMLOCK_BYTES, Container, Host, Probe, Spec
from deployment import Deployment
from launcher import require
from network import serve_names
from rig.proxy import Address, Proxy


class Compose(Deployment):
    def __init__(self, host: Host, file: Path) -> None:
        super().__init__(host)
        self._directory = file.parent
        text = re.sub(r"\$\{(\w+):-(.*?)}", lambda it: os.getenv(it[1]) or it[2], file.read_text())
        services = yaml.safe_load(text)["services"]
        for name, service in services.items():
            self.specs[name] = self._spec(name, service)
            for ports in service["ports"]:
                *_, published, port = ports.split(":")
                self._publish(int(published), name, int(port))
        self.probes_replicas = all("healthcheck" in service for service in services.values())
        serve_names(self._resolve, cache_s=0)

    def create_volume(self, volume: Path, target: str) -> None:
        covered = self.host.image.root / target.lstrip("/")
        if covered.exists():
            run("cp", "--archive", str(covered), str(volume))
        else:
            volume.mkdir()

    def client(self) -> Container:
        return Container(self.host, Spec("client", self.host.image.user))

    def _spec(self, name: str, service: dict[str, Any]) -> Spec:
        require_known(
            service,
            "cap_drop environment healthcheck image ports read_only restart security_opt "
            "stop_grace_period ulimits user volumes",
        )
        options = dict(it.split("=") for it in service.get("security_opt", []))
        require_known(options, "no-new-privileges seccomp")
        memlock = service.get("ulimits", {}).get("memlock", MEMLOCK_BYTES)
        require(0 <= memlock <= MEMLOCK_BYTES, f"the engine may not raise memlock to {memlock}")
        mounts = (volume.split(":") for volume in service["volumes"])
        return Spec(
            name,
            user=service.get("user", self.host.image.user),
            environment={key: str(value) for key, value in service["environment"].items()},
            volumes={target: self.host.directory / volume for volume, target in mounts},
            is_read_only=service.get("read_only", False),
            grace_s=seconds(service.get("stop_grace_period", "10s")),
            readiness=self._probe(service.get("healthcheck", {})),
            seccomp_profile=self._directory / options["seccomp"] if "seccomp" in options else None,
            ignores_default_errno=True,
        )

    def _probe(self, check: dict[str, Any]) -> Probe:
        form, *program = check.get("test", ["CMD", *self.host.image.health_check])
        require_known([form], "CMD")
        program = ["timeout", check.get("timeout", "5s"), *program]

        def passes(container: Container) -> bool:
            return subprocess.call(container.command(*program), stderr=subprocess.DEVNULL) == 0

        return Probe(passes, seconds(check.get("interval", "2s")), check.get("retries", 3))

    def _resolve(self, name: str) -> str | None:
        container = self.running.get(name)
        return container.address if container else None

    def _publish(self, published: int, name: str, port: int) -> None:
        def target() -> Address | None:
            address = self._resolve(name)
            return (address, port) if address else None

        Proxy(("127.0.0.1", published), target)


def seconds(duration: str) -> int:
    return int(duration[:-1]) * {"s": 1, "m": 60}[duration[-1]]
