"""The Helm chart, with TLS, users, racks and the seccomp profile."""

from pathlib import Path

from api_server import NAMESPACE
from checks import run
from container import Host
from kubernetes import DOMAIN

CHART = str(Path(__file__).resolve().parents[1] / "chart")
RELEASE, SECRET = "events", "secure"
VALUES = (
    f"--set=tls.secretName={SECRET},users.secretName={SECRET},racksByZone=true",
    "--set=seccompProfile.type=Localhost,seccompProfile.localhostProfile=corelog.json",
    '--set-json=settings={"log.retention.bytes": 1073741824, "compression.type": "producer"}',
    f"--namespace={NAMESPACE}",
    "--kube-version=1.35.0",
)


def render() -> str:
    run("helm", "lint", "--strict", CHART)
    return run("helm", "template", RELEASE, CHART, *VALUES)


def create_secret(host: Host, secrets: Path) -> Path:
    """Creates certificates and users as the manual does. Returns the administrator's settings."""
    corelog, directory = str(host.image.usr / "bin/corelog"), secrets / SECRET
    hosts = f"{RELEASE},*.{RELEASE}-nodes.{DOMAIN}"
    run(corelog, "cert", "create", str(directory), "--host", hosts)
    run("chown", "--recursive", host.image.user, str(directory))
    return directory / "client.properties"
