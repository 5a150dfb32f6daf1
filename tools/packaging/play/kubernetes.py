"""Does with a StatefulSet and its services what the kubelet, kube-proxy and CoreDNS do.

Scheduling and resource limits are not modelled. The host plays a pod of the same namespace.
"""

import contextlib
import os
import random
import re
import time
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import yaml

import seccomp
from api_server import ACCOUNT, NAMESPACE, ApiServer, Object
from checks import require, require_known
from container import Container, Host, Probe, Spec
from deployment import Deployment
from launcher import until
from network import GATEWAY, Address, forward, serve_names

DOMAIN = f"{NAMESPACE}.svc.cluster.local"
RESOLVER_OPTIONS = f"search {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"
# CoreDNS as kubeadm configures it.
DNS_CACHE_S = 30
ZONES = ("zone-a", "zone-b", "zone-c")
# Three rounds of corelog-rollout.
UNREADY_S = 15


class Kubernetes(Deployment):
    def __init__(self, host: Host, manifest: str, secrets: Path) -> None:
        """`secrets` has a directory for each Secret, with a file for each key."""
        super().__init__(host)
        kinds: dict[str, dict[str, Object]] = {}
        for it in yaml.safe_load_all(manifest):
            kinds.setdefault(it["kind"], {})[it["metadata"]["name"]] = it.get("spec", it)
        require_known(
            kinds,
            "Deployment PodDisruptionBudget Role RoleBinding Service ServiceAccount StatefulSet",
        )
        [(name, self._set)] = kinds["StatefulSet"].items()
        [budget] = kinds["PodDisruptionBudget"].values()
        [self._rollout] = (it["template"] for it in kinds["Deployment"].values())
        self._services = kinds["Service"]
        self._pod = self._set["template"]["spec"]
        [self._container] = self._pod["containers"]
        self._ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        self._secrets = secrets
        self._validate(budget)

        for index in range(self._set["replicas"]):
            self.specs[f"{name}-{index}"] = self._spec(f"{name}-{index}", index)
        for service in self._services.values():
            if not is_headless(service):
                for port in service["ports"]:
                    self._balance(port["port"], self._ports[port["targetPort"]])
        serve_names(self._resolve, DNS_CACHE_S)
        self._api = ApiServer(self, kinds, self._rollout["spec"]["serviceAccountName"])

    def roll_out(self, meanwhile: Callable[[], None]) -> None:
        """Changes the pods' template while the first pod is down, and cannot start for a while."""
        api, [first, *others] = self._api, self.specs
        rollout = self._start_rollout()
        until("the rollout has nothing to do", lambda: "up to date" in rollout.log.read_text())
        self.remove(first, crash=True)
        api.revision += 1
        until("the unready pod is evicted", lambda: api.evicted)
        require(api.evicted == [first], f"{api.evicted} is evicted while {first} is unready")
        api.replace(first)
        meanwhile()
        time.sleep(UNREADY_S)
        require(not api.evicted and not api.refused, f"an eviction while {first} is unready")
        print("ok: a rollout stops no second pod while one is unready")
        self.start(first)
        for name in reversed(others):
            until("the next pod is evicted", lambda: api.evicted)
            require(api.evicted == [name], f"{api.evicted} is evicted instead of {name}")
            ready_s = time.time() - max(it.ready_since or 0 for it in self.ready())
            # The API's times are in whole seconds.
            require(ready_s + 1 >= DNS_CACHE_S, f"{name} is evicted after only {ready_s:.0f} s")
            self.remove(name)
            api.replace(name)
            self.start(name)
        self.wait_until_ready()
        rollout.remove(crash=False)

    def _start_rollout(self) -> Container:
        [container] = self._rollout["spec"]["containers"]
        require_known(container, "command image name resources securityContext")
        spec = Spec(
            "rollout",
            self.host.image.user,
            self._api.environment,
            {ACCOUNT: self._api.account},
            is_read_only=container["securityContext"]["readOnlyRootFilesystem"],
            entrypoint=container["command"],
            seccomp_profile=seccomp_profile(self._rollout["spec"]),
        )
        rollout = Container(self.host, spec)
        rollout.start()
        return rollout

    def create_volume(self, volume: Path, target: str) -> None:
        group = self._pod["securityContext"]["fsGroup"]
        [name] = (it["name"] for it in self._container["volumeMounts"] if it["mountPath"] == target)
        volume.mkdir()
        os.chown(volume, 0, group)
        volume.chmod(0o2775)
        if secret := self._secret_volumes().get(name):
            for item in secret["items"]:
                (volume / item["path"]).write_text(self._secret(secret["secretName"], item["key"]))
                (volume / item["path"]).chmod(secret["defaultMode"])
        else:
            (volume / "lost+found").mkdir(mode=0o700)

    def client(self) -> Container:
        spec = Spec("client", self.host.image.user, resolver_options=RESOLVER_OPTIONS)
        spec.volumes[str(self._secrets)] = self._secrets
        return Container(self.host, spec)

    def _secret(self, name: str, key: str) -> str:
        return (self._secrets / name / key).read_text()

    def _secret_volumes(self) -> dict[str, Object]:
        return {it["name"]: it["secret"] for it in self._pod.get("volumes", [])}

    def _validate(self, budget: Object) -> None:
        security = self._pod["securityContext"]
        require_known(security, "fsGroup fsGroupChangePolicy runAsNonRoot seccompProfile")
        require_known(
            self._pod,
            "automountServiceAccountToken containers enableServiceLinks imagePullSecrets "
            "nodeSelector securityContext terminationGracePeriodSeconds tolerations "
            "topologySpreadConstraints volumes",
        )
        require_known(
            self._container,
            "args env image livenessProbe name ports readinessProbe resources securityContext "
            "volumeMounts",
        )
        labels = self._set["template"]["metadata"]["labels"]
        selectors = [service["selector"] for service in self._services.values()]
        selectors += [it["selector"]["matchLabels"] for it in (self._set, budget)]
        for selector in selectors:
            require(selector.items() <= labels.items(), f"{selector} selects no pod")
            selects_rollout = selector.items() <= self._rollout["metadata"]["labels"].items()
            require(not selects_rollout, f"{selector} selects a pod that is no broker")
        claims = {claim["metadata"]["name"] for claim in self._set["volumeClaimTemplates"]}
        claims.update(self._secret_volumes())
        for mount in self._container["volumeMounts"]:
            require(mount["name"] in claims, f"there is no volume {mount['name']}")
        require(is_headless(self._services[self._set["serviceName"]]), "the pods get no names")
        require(budget["maxUnavailable"] == 1, "a drain must evict one pod at a time")
        require(self._set.get("podManagementPolicy") == "Parallel", "only one pod would start")
        strategy = self._set.get("updateStrategy", {}).get("type")
        require(strategy == "OnDelete", "Kubernetes would stop a pod while another is unready")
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
            seccomp_profile=seccomp_profile(self._pod),
            arguments=self._container.get("args", []),
        )

    def _environment(self, index: int) -> dict[str, str]:
        fields = {
            "metadata.namespace": NAMESPACE,
            "metadata.labels['apps.kubernetes.io/pod-index']": str(index),
            "metadata.labels['topology.kubernetes.io/zone']": ZONES[index % len(ZONES)],
        }
        values: dict[str, str] = {}
        for variable in self._container["env"]:
            if "value" in variable:
                value = re.sub(r"\$\((\w+)\)", lambda m: values.get(m[1], m[0]), variable["value"])
            elif "secretKeyRef" in variable["valueFrom"]:
                value = self._secret(**variable["valueFrom"]["secretKeyRef"])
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


def seccomp_profile(pod: Object) -> Path | None:
    profiles = {"RuntimeDefault": None, "Localhost": seccomp.SHIPPED}
    return profiles[pod["securityContext"]["seccompProfile"]["type"]]


def is_headless(service: Object) -> bool:
    return service.get("clusterIP") == "None"
