"""Turns a pod's template into a container, as the kubelet does."""

import contextlib
import os
import re
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import seccomp
from api_server import NAMESPACE, Object
from checks import require_known
from container import Container, Host, Probe, Spec
from launcher import require
from network import GATEWAY

DOMAIN = f"{NAMESPACE}.svc.cluster.local"
RESOLVER_OPTIONS = f"search {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"
ZONES = ("zone-a", "zone-b", "zone-c")


class PodTemplate:
    def __init__(self, template: Object, secrets: Path, config_maps: dict[str, Object]) -> None:
        """`secrets` has a directory for each Secret, with a file for each key."""
        self._pod, self.labels = template["spec"], template["metadata"]["labels"]
        [self._container] = self._pod["containers"]
        self._secrets, self._config_maps = secrets, config_maps
        self.account = self._pod.get("serviceAccountName")
        self.ports = {it["name"]: it["containerPort"] for it in self._container.get("ports", [])}
        self.mounts = {
            it["mountPath"]: it["name"] for it in self._container.get("volumeMounts", [])
        }
        self.secret_volumes = {it["name"]: it["secret"] for it in self._pod.get("volumes", [])}
        security = self._pod["securityContext"]
        require_known(security, "fsGroup fsGroupChangePolicy runAsNonRoot seccompProfile")
        require_known(
            self._pod,
            "affinity automountServiceAccountToken containers enableServiceLinks imagePullSecrets "
            "nodeSelector restartPolicy securityContext serviceAccountName "
            "terminationGracePeriodSeconds tolerations topologySpreadConstraints volumes",
        )
        require_known(
            self._container,
            "args command env image livenessProbe name ports readinessProbe resources "
            "securityContext volumeMounts",
        )

    def spec(self, host: Host, name: str, index: int = 0) -> Spec:
        environment = self._environment(index)
        profiles = {"RuntimeDefault": None, "Localhost": seccomp.SHIPPED}
        return Spec(
            name,
            user=host.image.user,
            environment=environment,
            volumes={path: host.directory / f"{it}-{name}" for path, it in self.mounts.items()},
            resolver_options=RESOLVER_OPTIONS,
            is_read_only=self._container["securityContext"].get("readOnlyRootFilesystem", False),
            grace_s=self._pod.get("terminationGracePeriodSeconds", 30),
            readiness=self._probe("readinessProbe"),
            liveness=self._probe("livenessProbe"),
            seccomp_profile=profiles[self._pod["securityContext"]["seccompProfile"]["type"]],
            entrypoint=[expand(it, environment) for it in self._container.get("command", [])]
            or None,
            arguments=[expand(it, environment) for it in self._container.get("args", [])],
        )

    def create_volume(self, volume: Path, target: str) -> None:
        volume.mkdir(exist_ok=True)
        os.chown(volume, 0, self._pod["securityContext"]["fsGroup"])
        volume.chmod(0o2775)
        if secret := self.secret_volumes.get(self.mounts[target]):
            source = self._secrets / secret["secretName"]
            everything = [{"key": it.name, "path": it.name} for it in source.iterdir()]
            for item in secret.get("items", everything):
                (volume / item["path"]).write_bytes((source / item["key"]).read_bytes())
                (volume / item["path"]).chmod(secret["defaultMode"])
        else:
            (volume / "lost+found").mkdir(mode=0o700)

    def _environment(self, index: int) -> dict[str, str]:
        fields = {
            "metadata.namespace": NAMESPACE,
            "metadata.labels['apps.kubernetes.io/pod-index']": str(index),
            "metadata.labels['topology.kubernetes.io/zone']": ZONES[index % len(ZONES)],
            "status.hostIP": GATEWAY,
        }
        values: dict[str, str] = {}
        for variable in self._container.get("env", []):
            match variable.get("valueFrom"):
                case {"secretKeyRef": {"name": name, "key": key}}:
                    value = (self._secrets / name / key).read_text()
                case {"configMapKeyRef": {"name": name, "key": key}}:
                    value = self._config_maps[name]["data"][key]
                case {"fieldRef": {"fieldPath": path}}:
                    value = fields[path]
                case _:
                    require(isinstance(variable["value"], str), f"{variable} is not a string")
                    value = expand(variable["value"], values)
            values[variable["name"]] = value
        return values

    def _probe(self, kind: str) -> Probe | None:
        if not (probe := self._container.get(kind)):
            return None
        require_known(probe, "failureThreshold httpGet periodSeconds timeoutSeconds")
        port, timeout = self.ports[probe["httpGet"]["port"]], probe.get("timeoutSeconds", 1)

        def passes(pod: Container) -> bool:
            try:
                with contextlib.closing(HTTPConnection(pod.address, port, timeout)) as connection:
                    connection.request("GET", probe["httpGet"]["path"])
                    return connection.getresponse().status < 400
            except (OSError, HTTPException):
                return False

        return Probe(passes, probe.get("periodSeconds", 10), probe.get("failureThreshold", 3))


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces $(NAME) by the variable's value, and $$ by $."""
    return re.sub(
        r"\$\$|\$\((\w+)\)", lambda it: variables.get(it[1], it[0]) if it[1] else "$", text
    )
