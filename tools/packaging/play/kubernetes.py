"""Does with a manifest what Helm, the StatefulSet controller, kube-proxy and CoreDNS do.

Scheduling and resource limits are not modelled.
"""

import functools
import random
import re
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import yaml

from api_server import ACCOUNT, ApiServer, Kinds, Object
from checks import require_known
from container import Container, Host, Spec
from deployment import Deployment
from launcher import Failed, Process, require, until
from network import GATEWAY, serve_names
from pods import DOMAIN, RESOLVER_OPTIONS, PodTemplate
from rig.proxy import Address, Proxy

# CoreDNS as kubeadm configures it.
DNS_CACHE_S = 30
# Three rounds of corelog-rollout.
UNREADY_S = 15
# Helm's default.
HOOK_TIMEOUT_S = 300
POD_NAME = "statefulset.kubernetes.io/pod-name"
# The annotation by which a Service asks MetalLB for an address.
LOAD_BALANCER_ADDRESS = "metallb.io/loadBalancerIPs"


class HookFailed(Failed):
    pass


class Kubernetes(Deployment):
    def __init__(self, host: Host, manifest: str, secrets: Path) -> None:
        """`secrets` has a directory for each Secret, with a file for each key."""
        super().__init__(host)
        self._secrets = secrets
        self._bound: set[Address] = set()
        self.api = ApiServer(self)
        self._apply(parse(manifest))
        serve_names(self._resolve, DNS_CACHE_S)

    def upgrade(self, manifest: str) -> None:
        """As `helm upgrade`. Pods start and stop for a new `replicas`, and their claims are kept."""
        kinds = parse(manifest)
        self._run_hooks(kinds, "pre-upgrade")
        self._apply(kinds)
        for name in self.running.keys() - self.specs.keys():
            self.remove(name)
        for name in self.specs.keys() - self.running.keys():
            self.start(name)
        self._run_hooks(kinds, "post-upgrade")

    def roll_out(self, meanwhile: Callable[[], None]) -> None:
        """Changes the pods' template while the first pod is down, and cannot start for a while."""
        api, [first, *others] = self.api, self.specs
        rollout = self.start_deployment("rollout")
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
        self._follow(rollout, others, meanwhile)

    def replace_outdated_pods(self, meanwhile: Callable[[], None]) -> None:
        self._follow(self.start_deployment("rollout"), list(self.specs), meanwhile)

    def create_volume(self, volume: Path, target: str) -> None:
        self._brokers.create_volume(volume, target)

    def client(self) -> Container:
        spec = Spec("client", self.host.image.user, resolver_options=RESOLVER_OPTIONS)
        spec.volumes[str(self._secrets)] = self._secrets
        return Container(self.host, spec)

    def monitored_urls(self) -> list[str]:
        """What the Prometheus Operator would scrape."""
        return [
            f"http://{pod.address}:{self._brokers.ports[port['targetPort']]}{endpoint['path']}"
            for monitor in specs(self._kinds, "ServiceMonitor")
            for service in self._kinds["Service"].values()
            if selects(monitor["selector"]["matchLabels"], service["metadata"].get("labels", {}))
            for endpoint in monitor["endpoints"]
            for port in service["spec"]["ports"]
            if port["name"] == endpoint["port"]
            for pod in self._endpoints(service["spec"])
        ]

    def _apply(self, kinds: Kinds) -> None:
        [name], [self._set] = kinds["StatefulSet"], specs(kinds, "StatefulSet")
        self._kinds, self._brokers = kinds, self._template(kinds, self._set)
        pods = {f"{name}-{index}": index for index in range(self._set["replicas"])}
        self.specs = {pod: self._brokers.spec(self.host, pod, index) for pod, index in pods.items()}
        self._validate()
        self.api.apply(name, self._set)
        self._routes = {
            address: (service["spec"], self._brokers.ports[port["targetPort"]])
            for service in kinds["Service"].values()
            for port in service["spec"]["ports"]
            if (address := address_of(service, port))
        }
        for address in self._routes.keys() - self._bound:
            Proxy(address, functools.partial(self._route, address))
            self._bound.add(address)

    def _validate(self) -> None:
        kinds, brokers = self._kinds, self._brokers
        [budget] = specs(kinds, "PodDisruptionBudget")
        others = [
            self._template(kinds, it) for it in specs(kinds, "Deployment") + specs(kinds, "Job")
        ]
        selectors = [it["selector"] for it in specs(kinds, "Service")]
        selectors += [it["selector"]["matchLabels"] for it in (self._set, budget)]
        for selector in selectors:
            require(self._selected(selector), f"{selector} selects no pod")
            selects_other = any(selects(selector, it.labels) for it in others)
            require(not selects_other, f"{selector} selects a pod that is no broker")
        claims = {claim["metadata"]["name"] for claim in self._set["volumeClaimTemplates"]}
        for name in brokers.mounts.values():
            require(name in claims or name in brokers.secret_volumes, f"there is no volume {name}")
        for pod in (brokers, *others):
            require(pod.account in (None, *kinds["ServiceAccount"]), f"no account {pod.account}")
        require(is_headless(kinds["Service"][self._set["serviceName"]]), "the pods get no names")
        require(budget["maxUnavailable"] == 1, "a drain must evict one pod at a time")
        require(self._set.get("podManagementPolicy") == "Parallel", "only one pod would start")
        strategy = self._set.get("updateStrategy", {}).get("type")
        require(strategy == "OnDelete", "Kubernetes would stop a pod while another is unready")
        require(re.match(r"[1-9]\d*\b", self.host.image.user), "runAsNonRoot needs a numeric USER")

    def _template(self, kinds: Kinds, workload: Object) -> PodTemplate:
        return PodTemplate(workload["template"], self._secrets, kinds["ConfigMap"])

    def _api_client(self, kinds: Kinds, name: str, workload: Object) -> Container:
        """The pod of a Job or a Deployment, with the token of its account."""
        template = self._template(kinds, workload)
        spec = template.spec(self.host, name)
        for target, volume in spec.volumes.items():
            template.create_volume(volume, target)
        if template.account:
            spec.volumes[ACCOUNT] = self.api.issue_token(kinds, template.account)
        spec.environment |= self.api.environment
        return Container(self.host, spec)

    def _run_hooks(self, kinds: Kinds, event: str) -> None:
        for name, job in kinds["Job"].items():
            if event in job["metadata"]["annotations"]["helm.sh/hook"].split(","):
                pod = self._api_client(kinds, name, job["spec"])
                command = pod.command(*pod.spec.entrypoint or [], *pod.spec.arguments)
                process = Process(command, pod.log, name=name)
                if process.wait_for_exit(HOOK_TIMEOUT_S) != 0:
                    raise HookFailed(f"the hook {name} failed:\n{process.logged()}")

    def start_deployment(self, suffix: str) -> Container:
        deployments = self._kinds["Deployment"]
        [name] = [it for it in deployments if it.endswith(suffix)]
        pod = self._api_client(self._kinds, suffix, deployments[name]["spec"])
        pod.start()
        return pod

    def _follow(
        self, rollout: Container, outdated: list[str], meanwhile: Callable[[], None]
    ) -> None:
        api = self.api
        for name in reversed(outdated):
            until("the next pod is evicted", lambda: api.evicted)
            require(api.evicted == [name], f"{api.evicted} is evicted instead of {name}")
            others = [it for it in self.ready() if it.spec.name != name]
            ready_s = time.time() - max(it.ready_since or 0 for it in others)
            # The API's times are in whole seconds.
            require(ready_s + 1 >= DNS_CACHE_S, f"{name} is evicted after only {ready_s:.0f} s")
            self.remove(name)
            api.replace(name)
            self.start(name)
            self.wait_until_ready()
            meanwhile()
        rollout.remove(crash=False)

    def _selected(self, selector: Object) -> list[str]:
        return [it for it in self.specs if selects(selector, self._brokers.labels | {POD_NAME: it})]

    def _endpoints(self, service: Object) -> list[Container]:
        pods = (
            list(self.running.values()) if service.get("publishNotReadyAddresses") else self.ready()
        )
        return [it for it in pods if it.spec.name in self._selected(service["selector"])]

    def _resolve(self, name: str) -> str | None:
        services, headless = self._kinds["Service"], self._set["serviceName"]
        names = {f"{it}.{DOMAIN}": GATEWAY for it in services if it != headless}
        for pod in self._endpoints(services[headless]["spec"]):
            names[f"{pod.spec.name}.{headless}.{DOMAIN}"] = pod.address
        return names.get(name)

    def _route(self, address: Address) -> Address | None:
        if not (route := self._routes.get(address)):
            return None
        service, port = route
        pods = self._endpoints(service)
        return (random.choice(pods).address, port) if pods else None


def parse(manifest: str) -> Kinds:
    kinds: Kinds = defaultdict(dict)
    for it in filter(None, yaml.safe_load_all(manifest)):
        kinds[it["kind"]][it["metadata"]["name"]] = it
    require_known(
        kinds,
        "ConfigMap Deployment Job PodDisruptionBudget Role RoleBinding Service ServiceAccount "
        "PodMonitor ServiceMonitor StatefulSet",
    )
    return kinds


def specs(kinds: Kinds, kind: str) -> list[Object]:
    return [it["spec"] for it in kinds[kind].values()]


def selects(selector: Object, labels: Object) -> bool:
    return selector.items() <= labels.items()


def is_headless(service: Object) -> bool:
    return bool(service["spec"].get("clusterIP") == "None")


def address_of(service: Object, port: Object) -> Address | None:
    match service["spec"].get("type"):
        case "LoadBalancer":
            return service["metadata"]["annotations"][LOAD_BALANCER_ADDRESS], port["port"]
        case "NodePort":
            return GATEWAY, port["nodePort"]
        case _:
            return None if is_headless(service) else (GATEWAY, port["port"])
