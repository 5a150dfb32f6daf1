"""What Docker and Kubernetes have in common: named containers whose volumes outlive them."""

import shutil
from abc import ABC, abstractmethod
from pathlib import Path

from container import Container, Host, Spec
from launcher import until


class Deployment(ABC):
    # Whether a ready broker is in sync, and not merely serving.
    probes_replicas = True

    def __init__(self, host: Host) -> None:
        self.host = host
        self.specs: dict[str, Spec] = {}
        self.running: dict[str, Container] = {}

    @abstractmethod
    def create_volume(self, volume: Path, target: str) -> None:
        """Creates the directory with the owner and mode that a new volume has."""

    @abstractmethod
    def client(self) -> Container:
        """A container for an application beside the brokers."""

    def start(self, name: str) -> None:
        for target, volume in self.specs[name].volumes.items():
            if not volume.exists():
                self.create_volume(volume, target)
        self.running[name] = Container(self.host, self.specs[name])
        self.running[name].start()

    def remove(self, name: str, *, crash: bool = False) -> None:
        self.running[name].remove(crash=crash)
        del self.running[name]

    def delete_volumes(self, name: str) -> None:
        for volume in self.specs[name].volumes.values():
            shutil.rmtree(volume)

    def ready(self) -> list[Container]:
        return [it for it in list(self.running.values()) if it.ready_since]

    def check(self) -> None:
        for container in self.running.values():
            container.check()

    def wait_until_ready(self) -> None:
        def all_are_ready() -> bool:
            self.check()
            return len(self.ready()) == len(self.specs)

        until("all brokers are ready", all_are_ready)
