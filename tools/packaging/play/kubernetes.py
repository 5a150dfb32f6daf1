"""Does with a StatefulSet and its services what the kubelet, kube-proxy and CoreDNS do.

Scheduling and resource limits are not modelled. The host plays a pod of the same namespace.
"""

import contextlib
import os
import random
import re
import secrets
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import yaml

from checks import require, require_known
from container import Container, Host, Probe, Spec
from deployment import Deployment
from network import GATEWAY, Address, forward, serve_names

NAMESPACE = "streams"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
RESOLVER_OPTIONS = f"search {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"
# CoreDNS as kubeadm configures it.
DNS_CACHE_S = 30

Object = dict[str, Any]


class Kubernetes(Deployment):
    def __init__(self, host: Host, file: Path) -> None:
        super().__init__(host)
        kinds: dict[str, dict[str, Object]] = {}
        for it in yaml.safe_load_all(file.read_text()):
            kinds.setdefault(it["kind"], {})[it["metadata"]["name"]] = it["spec"]
        require_known(kinds, "PodDisruptionBudget Service StatefulSet")
        [(name, self._set)] = kinds["StatefulSet"].items()
        [budget] = kinds["PodDisruptionBudget"].values()
        self._services = kinds["Service"]
        self._pod = self._set["template"]["spec"]
        [self._container] = self._pod["containers"]
        self._ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        self._secret = secrets.token_urlsafe()
        self._validate(budget)

        self.min_ready_s = self._set.get("minReadySeconds", 0)
        for index in range(self._set["replicas"]):
            self.specs[f"{name}-{index}"] = self._spec(f"{name}-{index}", index)
        for service in self._services.values():
            if not is_headless(service):
                for port in service["ports"]:
                    self._balance(port["port"], self._ports[port["targetPort"]])
        serve_names(self._resolve, DNS_CACHE_S)

    def create_volume(self, volume: Path, target: str) -> None:
        (volume / "lost+found").mkdir(mode=0o700, parents=True)
        if group := self._pod["securityContext"].get("fsGroup"):
            os.chown(volume, 0, group)
            volume.chmod(0o2775)

    def client(self) -> Container:
        spec = Spec("client", self.host.image.user, resolver_options=RESOLVER_OPTIONS)
        return Container(self.host, spec)

    def _validate(self, budget: Object) -> None:
        security = self._pod["securityContext"]
        require_known(security, "fsGroup fsGroupChangePolicy runAsNonRoot seccompProfile")
        require_known(
            self._pod,
            "automountServiceAccountToken containers enableServiceLinks securityContext "
            "terminationGracePeriodSeconds topologySpreadConstraints",
        )
        require_known(
            self._container,
            "env image livenessProbe name ports readinessProbe resources securityContext "
            "volumeMounts",
        )
        labels = self._set["template"]["metadata"]["labels"]
        selectors = [service["selector"] for service in self._services.values()]
        selectors += [it["selector"]["matchLabels"] for it in (self._set, budget)]
        for selector in selectors:
            require(selector.items() <= labels.items(), f"{selector} selects no pod")
        claims = {claim["metadata"]["name"] for claim in self._set["volumeClaimTemplates"]}
        for mount in self._container["volumeMounts"]:
            require(mount["name"] in claims, f"there is no volume {mount['name']}")
        require(is_headless(self._services[self._set["serviceName"]]), "the pods get no names")
        require(budget["maxUnavailable"] == 1, "a drain must evict one pod at a time")
        require(self._set.get("podManagementPolicy") == "Parallel", "only one pod would start")
        require(security["seccompProfile"]["type"] == "Unconfined", "seccomp forbids io_uring")
        require(re.match(r"[1-9]\d*\b", self.host.image.user), "runAsNonRoot needs a numeric USER")

    def _spec(self, name: str, index: int) -> Spec:
        return Spec(
            name,
            user=self.host.image.user,
            environment=self._environment(index),
            volumes={
                mount["mountPath"]: self.host.directory / f"{mount['name']}-{name}"
                for mount in self._container["volumeMounts"]
            },
            resolver_options=RESOLVER_OPTIONS,
            is_read_only=self._container["securityContext"].get("readOnlyRootFilesystem", False),
            grace_s=self._pod.get("terminationGracePeriodSeconds", 30),
            readiness=self._probe(self._container["readinessProbe"]),
            liveness=self._probe(self._container["livenessProbe"]),
        )

    def _environment(self, index: int) -> dict[str, str]:
        fields = {
            "metadata.namespace": NAMESPACE,
            "metadata.labels['apps.kubernetes.io/pod-index']": str(index),
        }
        values: dict[str, str] = {}
        for variable in self._container["env"]:
            if "value" in variable:
                value = re.sub(r"\$\((\w+)\)", lambda m: values.get(m[1], m[0]), variable["value"])
            elif "secretKeyRef" in variable["valueFrom"]:
                value = self._secret
            else:
                value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            values[variable["name"]] = value
        return values

    def _probe(self, probe: Object) -> Probe:
        require_known(probe, "failureThreshold httpGet periodSeconds timeoutSeconds")
        port, timeout = self._ports[probe["httpGet"]["port"]], probe.get("timeoutSeconds", 1)

        def passes(pod: Container) -> bool:
            try:
                with contextlib.closing(HTTPConnection(pod.address, port, timeout)) as connection:
                    connection.request("GET", probe["httpGet"]["path"])
                    return connection.getresponse().status < 400
            except (OSError, HTTPException):
                return False

        return Probe(passes, probe.get("periodSeconds", 10), probe.get("failureThreshold", 3))

    def _resolve(self, name: str) -> str | None:
        names = {
            f"{service}.{DOMAIN}": GATEWAY
            for service, spec in self._services.items()
            if not is_headless(spec)
        }
        service = self._set["serviceName"]
        publishes_all = self._services[service].get("publishNotReadyAddresses")
        for pod in list(self.running.values()) if publishes_all else self.ready():
            names[f"{pod.spec.name}.{service}.{DOMAIN}"] = pod.address
        return names.get(name)

    def _balance(self, port: int, target_port: int) -> None:
        def target() -> Address | None:
            ready = self.ready()
            return (random.choice(ready).address, target_port) if ready else None

        forward((GATEWAY, port), target)


def is_headless(service: Object) -> bool:
    return service.get("clusterIP") == "None"
