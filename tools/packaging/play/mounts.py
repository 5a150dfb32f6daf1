"""Where the image keeps its data and finds its settings, given what is mounted."""

import subprocess
import tempfile
from pathlib import Path

from checks import TIMEOUT_S
from container import Container, Host, Spec
from launcher import require

OWN, KAFKA, CONFIG = "/var/lib/corelog", "/var/lib/kafka/data", "/mnt/shared/config"
# The files of each volume, by its mount point.
Mounts = dict[str, dict[str, str]]


def check_mounts(host: Host) -> None:
    used = {"metadata": ""}
    settings = {"server.properties": "log.dirs=/data/file"}
    expect(host, {OWN: {}}, OWN)
    expect(host, {KAFKA: {}}, KAFKA)
    expect(host, {"/var/lib/kafka": {}}, KAFKA)
    expect(host, {"/bitnami/kafka": {}}, "/bitnami/kafka/data")
    expect(host, {"/bitnami": {}}, "/bitnami/kafka/data")
    expect(host, {OWN: used, KAFKA: {}}, OWN)
    expect(host, {OWN: {}, KAFKA: {"meta.properties": ""}}, OWN)
    expect(host, {OWN: {}, KAFKA: used}, KAFKA)
    expect(host, {KAFKA: used, "/tmp/kafka-logs": {}}, KAFKA)
    expect(host, {CONFIG: {}, KAFKA: {}}, KAFKA)
    expect(host, {CONFIG: settings, "/data": {}}, "/data/file")
    expect(host, {CONFIG: settings, "/data": {}}, "/data/variable", log_dirs="/data/variable")
    expect(host, {"/data": {}}, OWN, warns=True)
    expect(host, {KAFKA: {}}, "/tmp/logs", log_dirs="/tmp/logs", warns=True)
    print("ok: the data goes to the mounted volume, or the image warns")


def expect(
    host: Host, mounts: Mounts, data_dir: str, *, log_dirs: str = "", warns: bool = False
) -> None:
    parent = Path(tempfile.mkdtemp(dir=host.directory))
    anonymous = {it: f"{index:064x}" for index, it in enumerate(host.image.volumes)}
    names = anonymous | {it: f"named-{index}" for index, it in enumerate(mounts)}
    volumes = {target: parent / name / "_data" for target, name in names.items()}
    for target, volume in volumes.items():
        volume.mkdir(parents=True)
        volume.chmod(0o777)
        for name, text in mounts.get(target, {}).items():
            (volume / name).write_text(text)
    environment = {"KAFKA_LOG_DIRS": log_dirs} if log_dirs else {}
    container = Container(host, Spec("broker", host.image.user, environment, volumes))
    command = container.command(*host.image.entrypoint, "--print-config")
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    seen = f"with {mounts}: {ended.stdout.splitlines()[:1]} {ended.stderr}"
    require(f'data.dir = "{data_dir}"' in ended.stdout, f"expected {data_dir} {seen}")
    require(("no named volume" in ended.stderr) == warns, f"expected {warns=} {seen}")
