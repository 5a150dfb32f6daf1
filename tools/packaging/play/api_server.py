"""The requests to Kubernetes' API of corelog-rollout and the hooks, with the manifest's RBAC."""

import json
import secrets
import shutil
import ssl
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Lock, Thread
from typing import Any
from urllib.parse import parse_qs, urlsplit

from checks import run
from deployment import Deployment
from launcher import require
from network import GATEWAY

NAMESPACE = "streams"
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"

Object = dict[str, Any]
# Objects by kind and name.
Kinds = dict[str, dict[str, Object]]

IMMUTABLE = ("podManagementPolicy", "selector", "serviceName", "volumeClaimTemplates")


class ApiServer:
    def __init__(self, pods: Deployment) -> None:
        self._pods, self._lock = pods, Lock()
        self._keys = pods.host.directory / "api-server"
        self._name, self.revision = "", 0
        self._set: Object = {}
        self._revisions: dict[str, int] = {}
        # By the header `Authorization`.
        self._rules: dict[str, list[Object]] = {}
        # The pods that are terminating, and those whose eviction the disruption budget refused.
        self.evicted: list[str] = []
        self.refused: list[str] = []
        self.environment = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "443"}
        self._serve(self._create_credentials())

    def apply(self, name: str, stateful_set: Object) -> None:
        with self._lock:
            for key in IMMUTABLE if self._set else ():
                require(stateful_set[key] == self._set[key], f"Kubernetes refuses to change {key}")
            self.revision += stateful_set["template"] != self._set.get("template")
            self._name, self._set = name, stateful_set
            self._revisions = {
                it: self._revisions.get(it, self.revision) for it in self._pods.specs
            }

    def issue_token(self, kinds: Kinds, account: str) -> Path:
        """Returns the directory that a pod of this account has at ACCOUNT."""
        token, directory = secrets.token_urlsafe(), self._pods.host.directory / f"account-{account}"
        self._rules[f"Bearer {token}"] = [
            rule
            for binding in kinds["RoleBinding"].values()
            if {"kind": "ServiceAccount", "name": account} in binding["subjects"]
            for rule in kinds["Role"][binding["roleRef"]["name"]]["rules"]
        ]
        directory.mkdir(exist_ok=True)
        shutil.copyfile(self._keys / "ca.pem", directory / "ca.crt")
        (directory / "token").write_text(token)
        (directory / "namespace").write_text(NAMESPACE)
        return directory

    def replace(self, name: str) -> None:
        """An evicted pod is gone, and its successor has the current revision."""
        with self._lock:
            self._revisions[name] = self.revision
            self.evicted.remove(name)

    def respond(self, url: str, authorization: str, body: bytes) -> Object | HTTPStatus:
        if (rules := self._rules.get(authorization)) is None:
            return HTTPStatus.UNAUTHORIZED
        group, _, path = urlsplit(url).path.partition(f"/namespaces/{NAMESPACE}/")
        with self._lock:
            match group, *path.split("/"):
                case "/apis/apps/v1", "statefulsets", self._name:
                    if allows(rules, "get", "apps", "statefulsets", self._name):
                        return self._stateful_set()
                case "/api/v1", "pods":
                    if allows(rules, "list", "", "pods", ""):
                        return self._list(parse_qs(urlsplit(url).query)["labelSelector"][0])
                case "/api/v1", "pods", name, "eviction":
                    if allows(rules, "create", "", "pods/eviction", name):
                        return self._evict(name, json.loads(body))
        return HTTPStatus.FORBIDDEN

    def _stateful_set(self) -> Object:
        return {
            "metadata": {"name": self._name, "generation": self.revision},
            "spec": self._set,
            "status": {"observedGeneration": self.revision, "updateRevision": str(self.revision)},
        }

    def _list(self, selector: str) -> Object:
        wanted = dict(it.split("=") for it in selector.split(",")).items()
        pods = map(self._pod, self._revisions)
        return {"items": [it for it in pods if wanted <= it["metadata"]["labels"].items()]}

    def _pod(self, name: str) -> Object:
        revision = str(self._revisions[name])
        labels = self._set["template"]["metadata"]["labels"] | {
            "controller-revision-hash": revision
        }
        metadata = {"name": name, "uid": f"{name}.{revision}", "labels": labels}
        if name in self.evicted:
            metadata["deletionTimestamp"] = timestamp(time.time())
        if not (container := self._pods.running.get(name)):
            return {"metadata": metadata, "status": {"phase": "Pending"}}
        since = container.ready_since or 0
        ready = {"type": "Ready", "status": str(since > 0), "lastTransitionTime": timestamp(since)}
        return {"metadata": metadata, "status": {"conditions": [ready]}}

    def _evict(self, name: str, eviction: Object) -> HTTPStatus:
        if eviction["deleteOptions"]["preconditions"]["uid"] != self._pod(name)["metadata"]["uid"]:
            return HTTPStatus.CONFLICT
        remaining = {it.spec.name for it in self._pods.ready()} - {name, *self.evicted}
        if len(remaining) < len(self._revisions) - 1:
            self.refused.append(name)
            return HTTPStatus.TOO_MANY_REQUESTS
        self.evicted.append(name)
        return HTTPStatus.CREATED

    def _create_credentials(self) -> ssl.SSLContext:
        corelog = str(self._pods.host.image.usr / "bin/corelog")
        run(corelog, "cert", "create", str(self._keys), "--host", GATEWAY)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self._keys / "broker.pem")
        return context

    def _serve(self, context: ssl.SSLContext) -> None:
        respond = self.respond

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                result = respond(self.path, self.headers.get("Authorization", ""), request)
                body = json.dumps(result).encode()
                self.send_response_only(result if isinstance(result, int) else HTTPStatus.OK)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_GET

        server = HTTPServer((GATEWAY, 443), Handler)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, daemon=True).start()


def allows(rules: list[Object], verb: str, group: str, resource: str, name: str) -> bool:
    wanted = {"verbs": verb, "apiGroups": group, "resources": resource, "resourceNames": name}
    return any(all(wanted[key] in rule[key] for key in rule) for rule in rules)


def timestamp(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
