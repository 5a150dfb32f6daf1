"""A cluster that takes every kind of login, and the credentials for it."""

import base64
import json
import os
import subprocess
import time
from collections import Counter
from pathlib import Path

from rig.local_cluster import LocalCluster
from rig.metrics import sums

PASSWORD = "correct-horse"
SASL = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
SESSION_SECONDS = 2


def output_of(*command: str | Path, stdin: str = "") -> bytes:
    return subprocess.check_output(command, input=stdin.encode(), timeout=120)


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Cluster(LocalCluster):
    """`alice` may use all groups, and the topics that begin with `allowed-`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.certificates = directory / "cluster" / "security"
        self.other_certificates = directory / "other"
        self._issuer_key = directory / "issuer.key"
        settings = {
            "kafka.security.protocols": "SSL,SASL_SSL",
            "ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "sasl.enabled.mechanisms": ",".join(SASL),
            "sasl.oauthbearer.jwks.endpoint.url": f"file://{self._create_key_set()}",
            "sasl.oauthbearer.expected.issuer": "issuer",
            "sasl.oauthbearer.expected.audience": "corelog",
            "connections.max.reauth.ms": SESSION_SECONDS * 1000,
            "broker.session.timeout.ms": 9000,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
            "journal.file.bytes": "4MiB",
        }
        flags = [
            "--secure", "--cores=2",
            "--brokers", os.environ["BROKERS"], "--program", os.environ["BROKER"], f"--data-dir={directory}/cluster",
            *(f"--set={name}={value}" for name, value in settings.items()),
        ]
        super().__init__(os.environ["CORELOG"], flags)

    def set_up(self) -> None:
        for directory in self.certificates, self.other_certificates:
            output_of(os.environ["CORELOG"], "cert", "create", directory, "--client", "alice")
        self.corelog("user", "create", "alice", stdin=PASSWORD)
        self.corelog("acl", "add", "User:alice", "read,write", "topic", "allowed-", "--prefix")
        self.corelog("acl", "add", "User:alice", "read", "group", "*")
        # Enough partitions for all shards to connect now: later connections count as the clients'.
        self.corelog("topic", "create", "forbidden", "--partitions=12")

    def token(self, seconds_left: int) -> str:
        end = int(time.time()) + seconds_left
        claims = {"iss": "issuer", "aud": "corelog", "sub": "alice", "iat": end - 3600, "exp": end}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        signature = output_of("openssl", "dgst", "-sha256", "-sign", self._issuer_key, stdin=signed)
        return f"{signed}.{base64url(signature)}"

    def counters(self) -> Counter[str]:
        """Summed over brokers and labels."""
        found = sums(*(it["http"] for it in self.description["brokers"]))
        return Counter({name.removesuffix("_total"): int(it) for name, it in found.items() if name.endswith("_total")})

    def logs(self) -> str:
        return "".join(path.read_text() for path in self.directory.glob("cluster/*.log"))

    def _create_key_set(self) -> Path:
        output_of("openssl", "genrsa", "-out", self._issuer_key, "2048")
        modulus = output_of("openssl", "rsa", "-in", self._issuer_key, "-noout", "-modulus").decode().split("=")[1]
        key = {"kty": "RSA", "kid": "1", "n": base64url(bytes.fromhex(modulus)), "e": "AQAB"}
        path = self.directory / "keys.json"
        path.write_text(json.dumps({"keys": [key]}))
        return path
