"""Each client's login program, and the errors that it must report.

A program reads BOOTSTRAP, MECHANISM (or SSL), LOGIN, SECRET (a password or token), CA, CERTIFICATE, TOPIC and DURATION
from its environment. It produces the values 0, 1, ... to partition 0 for DURATION seconds, and reads them back. It
exits with 1 after printing the client's error.
"""

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster import PASSWORD, SASL, Cluster

INSTALLED = Path(os.environ["CLIENTS"])
PYTHON = Path(__file__).parent.parent / "python"


@dataclass(frozen=True)
class Client:
    command: list[str]
    # Regular expressions.
    wrong_secret: str
    wrong_authority: str
    missing_right: str
    mechanisms: tuple[str, ...] = (*SASL, "SSL")
    reauthenticates: bool = True

    def run(self, cluster: Cluster, **changes: str) -> tuple[int, str]:
        """Returns the exit code and all output."""
        environment = os.environ | {
            "BOOTSTRAP": cluster.address,
            "MECHANISM": "SCRAM-SHA-512",
            "LOGIN": "alice",
            "SECRET": PASSWORD,
            "CA": str(cluster.certificates / "ca.pem"),
            "CERTIFICATE": str(cluster.certificates / "client-alice.pem"),
            "TOPIC": "forbidden",
            "DURATION": "0",
        }
        ended = subprocess.run(
            self.command, env=environment | changes, capture_output=True, text=True, timeout=90, check=False
        )
        return ended.returncode, ended.stdout + ended.stderr


def java(classes: str, main: str) -> list[str]:
    return [
        "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={os.environ['TMPDIR']}",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", f"{INSTALLED}/{classes}:{INSTALLED}/kafka-4/*", main,
    ]


def python(packages: str) -> list[str]:
    return ["env", f"PYTHONPATH={INSTALLED}/{packages}", sys.executable, str(PYTHON / "login.py"), packages]


LIBRDKAFKA_ERRORS = ("invalid credentials", "certificate verify failed", "Topic authorization failed")
KAFKA_PYTHON_ERRORS = ("SaslAuthenticationFailed", "CERTIFICATE_VERIFY_FAILED", "TopicAuthorizationFailed")
JAVA_ERRORS = ("SaslAuthenticationException", "SslAuthenticationException", "TopicAuthorizationException")

CLIENTS = {
    # It can only make unsigned tokens.
    "kcat": Client(python("kcat"), *LIBRDKAFKA_ERRORS, mechanisms=(*SASL[:3], "SSL"), reauthenticates=False),
    "confluent-kafka": Client(python("confluent-kafka"), *LIBRDKAFKA_ERRORS),
    "kafka-python-3": Client(python("kafka-python-3"), *KAFKA_PYTHON_ERRORS),
    "kafkajs": Client(
        ["node", f"{INSTALLED}/node/login.mjs"],
        "KafkaJSSASLAuthenticationError", "unable to verify|self-signed", "Topic authorization failed",
    ),
    "franz-go": Client(
        [f"{INSTALLED}/go/franz-go-login"],
        "SASL_AUTHENTICATION_FAILED", "unknown authority", "TOPIC_AUTHORIZATION_FAILED",
    ),
    "java-4": Client(java("java-4", "Login"), *JAVA_ERRORS),
}
