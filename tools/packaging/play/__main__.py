"""Plays the image, the manifests and the chart through, without Docker or Kubernetes.

Containers are made from the text of those files and of the Dockerfile, in Linux namespaces that
reach no other network. It needs root, iproute2, libseccomp, kcat, curl, jq, helm and MinIO for the
chart, and the packages of requirements.txt.
"""

import argparse
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
import chart
from chart_mirror import check_mirror
from checks import run
from compose import Compose
from container import Host
from deployment import Deployment
from helm_upgrades import check_released_chart, check_scaling
from image import Image
from kubernetes import Kubernetes
from launcher import Failed, end_by_signals
from mounts import check_mounts
from network import GATEWAY, Network, set_resolver
from pods import RESOLVER_OPTIONS, ZONES
from scenario import Bootstrap, Scenario
from single import check_single_brokers

HERE = Path(__file__).resolve().parent
CHECKS = {
    "single": check_single_brokers,
    "chart-mirror": check_mirror,
    "chart-scaling": check_scaling,
    "chart-upgrade": check_released_chart,
}
PLAYS = (*CHECKS, "compose", "from-kafka", "kubernetes", "chart")
PUBLISHED = "localhost:9092,localhost:9093,localhost:9094"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory of corelog-broker and corelog")
    parser.add_argument("--only", choices=PLAYS)
    parser.add_argument("--quick", action="store_true", help="start in one order, not in all six")
    parser.add_argument("--logs", type=Path, help="a directory that keeps the brokers' logs")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("creating the namespaces needs root")
    if not options.inside:
        end_by_signals()
        plays = [options.only] if options.only else PLAYS
        return max(isolate(it, options.binaries, options.logs) for it in plays)
    try:
        image = Image(
            HERE.parent / "Dockerfile", options.inside / "programs", options.inside / "image"
        )
        host = Host(image, Network(), options.inside)
        if options.only in CHECKS:
            CHECKS[options.only](host)
            return 0
        deployment, bootstrap = deploy(options.only, host)
        if options.only == "from-kafka":
            check_mounts(host)
        Scenario(deployment, bootstrap).play(all_orders=not options.quick)
    except (Failed, subprocess.TimeoutExpired) as failure:
        for log in sorted(options.inside.glob("*.log")):
            print(f"-- {log.name}", *log.read_text().splitlines()[-20:], sep="\n")
        print(f"FAIL: {failure}")
        return 1
    return 0


def isolate(play: str, binaries: Path, logs: Path | None) -> bool:
    """Runs a play in namespaces whose processes and mounts end with it. True if it failed."""
    print(f"== {play}", flush=True)
    unshare = ("unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child")
    with tempfile.TemporaryDirectory(prefix="corelog-play-") as directory:
        build = str(HERE.parent / "build.sh")
        run(build, "--bins", str(binaries), "--out", f"{directory}/programs", "programs")
        again = (sys.executable, "-Bu", *sys.argv, "--only", play, "--inside", directory)
        status = subprocess.call([*unshare, *again], umask=0o022)
        if logs:
            (logs / play).mkdir(parents=True, exist_ok=True)
            for log in Path(directory).glob("*.log"):
                shutil.copy(log, logs / play)
    return status != 0


def deploy(play: str, host: Host) -> tuple[Deployment, Bootstrap]:
    directory = host.directory
    if play == "kubernetes":
        # The host plays a pod of the same namespace.
        set_resolver(directory, f"nameserver {GATEWAY}\n{RESOLVER_OPTIONS}")
        chart.create_secret(host, "corelog", "cluster-secret", secrets.token_urlsafe())
        manifest = (HERE.parent / "kubernetes.yaml").read_text()
        bootstrap = Bootstrap("corelog:9092", "corelog:9190", "corelog:9092")
        return Kubernetes(host, manifest, directory / "secrets"), bootstrap
    set_resolver(directory)
    if play == "chart":
        inside = f"{chart.RELEASE}:9092", f"{chart.RELEASE}:9190"
        outside = f"{GATEWAY}:30092", f"{GATEWAY}:31190"
        bootstrap = Bootstrap(*inside, *outside, chart.create_credentials(host), ZONES)
        return Kubernetes(host, chart.render(chart.NODE_PORTS), directory / "secrets"), bootstrap
    if play == "compose":
        bootstrap = Bootstrap("corelog-1:19092", "corelog-1:9190", PUBLISHED, "localhost:9190")
        return Compose(host, HERE.parent / "compose.yaml"), bootstrap
    bootstrap = Bootstrap("kafka-1:19092", "kafka-1:9190", PUBLISHED)
    return Compose(host, HERE / "from_kafka.yaml"), bootstrap


if __name__ == "__main__":
    sys.exit(main())
