"""The chart's copier mirrors a secured broker outside Kubernetes into a secured release."""

import shutil
from pathlib import Path

import chart
from checks import run
from container import Host
from helm_upgrades import Release
from launcher import StandaloneBroker, require, until
from network import GATEWAY, set_resolver

SOURCE, RECORDS = f"{GATEWAY}:19092", "one\ntwo\n"


def check_mirror(host: Host) -> None:
    set_resolver(host.directory)
    login = chart.create_credentials(host)
    chart.create_secret(host, "admin", "client.properties", login.read_text())
    security = host.directory / "source-security"
    with start_source(host, security):
        settings = (security / "client.properties").read_text()
        settings = settings.replace(str(security), "/etc/corelog/source")
        chart.create_secret(host, "source", "client.properties", settings)
        shutil.copy(security / "ca.pem", host.directory / "secrets/source")
        (records := host.directory / "records").write_text(RECORDS)
        for topic in "moved", "moved-not":
            run(
                "kcat", f"-F{security}/client.properties", "-Plb", SOURCE, "-t", topic, str(records)
            )

        mirror = {"source": SOURCE, "secretName": "source", "args": ["--topic=^moved$"]}
        values = {"mirror": mirror, "admin": {"secretName": "admin"}}
        release = Release(host, chart.render(values | {"serviceMonitor": {"enabled": True}}), login)
        copier = release.kubernetes.start_deployment("mirror")
        until("the mirror exists", lambda: "moved" in release.corelog("topic list"), step=1)
        until("it is copied", lambda: release.corelog("consume moved -e") == RECORDS, step=1)
        require("moved-not" not in release.corelog("topic list"), "mirror.args has no effect")
        metrics = run("curl", "-fsS", "--noproxy", "*", f"http://{copier.address}:9191/metrics")
        require("corelog_mirror_" in metrics, f"the copier's metrics are {metrics!r}")
        copier.remove(crash=False)
        print("ok: the copier logs in to both clusters, copies, serves metrics and stops")


def start_source(host: Host, security: Path) -> StandaloneBroker:
    corelog = host.image.usr / "bin/corelog"
    run(str(corelog), "cert", "create", str(security), "--host", GATEWAY)
    command = [f"{corelog}-broker", f"--config={security}/broker.toml", "--cores=1"]
    command += [f"--data-dir={host.directory}/source", "--set=journal.file.bytes=4MiB"]
    return StandaloneBroker(command, host.directory / "source.log", kafka=SOURCE)
