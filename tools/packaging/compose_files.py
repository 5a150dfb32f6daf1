#!/usr/bin/env python3
"""Runs compose files that were written for Kafka on a real Docker, with Corelog's image instead.

Only the services with one of Kafka's images start, so nothing is pulled. A file plays if each
becomes healthy or exits with 0, and kcat sees all brokers, writes a record and reads it in a group,
at each address that the first broker advertises. It needs root, Compose 2, kcat and PyYAML. The
files' commands run in the containers, so read them first. compose_files.txt lists public files.
"""

import argparse
import json
import os
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import yaml

KAFKAS_IMAGE = re.compile(
    r"(apache/kafka(-native)?|bitnami\w*/kafka|confluentinc/(cp-kafka|cp-server|confluent-local))(:|$)"
)
COMPOSE = shlex.split(os.getenv("COMPOSE", "docker compose"))
REACHES_THE_HOST = {"cap_add", "build", "configs", "devices", "ipc", "network_mode", "pid"}
REACHES_THE_HOST |= {"privileged", "secrets", "volumes_from"}
TIMEOUT_S = 120

Json = dict[str, Any]


class Failed(Exception):
    """The file does not play."""


def run(*command: str, stdin: str = "") -> str:
    limited = ["timeout", str(TIMEOUT_S), *command]
    done = subprocess.run(limited, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failed(done.stderr.strip().rpartition("\n")[2] or f"{command[0]} has failed")
    return done.stdout


def translate(file: Path, image: str, directory: Path) -> Json:
    """The file's Kafka services. Their networks, volumes and bind mounts become this run's own."""
    project = yaml.safe_load(run(*COMPOSE, "--file", str(file), "config"))
    services = {
        name: service | {"image": image, "pull_policy": "never"}
        for name, service in project["services"].items()
        if KAFKAS_IMAGE.search(service.get("image", ""))
    }
    for service in services.values():
        if refused := REACHES_THE_HOST & service.keys():
            raise Failed(f"a service has {refused}, which this script does not run")
        awaited = service.get("depends_on", {})
        service["depends_on"] = {name: awaited[name] for name in awaited.keys() & services}
        for mount in service.get("volumes", []):
            if mount["type"] == "bind":
                source = Path(mount["source"]).resolve()
                copy = directory / source.relative_to("/")
                if source.is_relative_to(file.parent) and source.exists() and not copy.exists():
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    (shutil.copytree if source.is_dir() else shutil.copy)(source, copy)
                mount["source"] = str(copy)
    own = {kind: dict.fromkeys(project.get(kind, {})) for kind in ("networks", "volumes")}
    return {"services": services, **own}


def wait_for_brokers(ids: list[str]) -> list[Json]:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        containers = json.loads(run("docker", "inspect", *ids))
        for it in containers:
            if it["State"]["ExitCode"] or it["RestartCount"]:
                raise Failed(f"{it['Name']} has failed")
        running = [it for it in containers if it["State"]["Status"] != "exited"]
        if running and all(it["State"]["Health"]["Status"] == "healthy" for it in running):
            return running
        time.sleep(1)
    raise Failed("a service has neither become healthy nor ended")


def inside(container: Json) -> list[str]:
    """Runs a program of this machine with the container's network and name resolution."""
    script = 'mount --bind "$0" /etc/resolv.conf && mount --bind "$1" /etc/hosts && exec "${@:2}"'
    return [
        *("nsenter", "--net", f"--target={container['State']['Pid']}", "unshare", "--mount"),
        *("bash", "-c", script, container["ResolvConfPath"], container["HostsPath"]),
    ]


def round_trip(place: list[str], address: str, brokers: int) -> None:
    kcat, name = [*place, "kcat", "-q", "-b", address], secrets.token_hex(4)
    if (found := len(json.loads(run(*kcat, "-LJ"))["brokers"])) != brokers:
        raise Failed(f"a client sees {found} of {brokers} brokers")
    run(*kcat, "-P", "-t", "played", "-Xmessage.timeout.ms=30000", stdin=name)
    if name not in run(*kcat, "-e", "-Xauto.offset.reset=earliest", "-G", name, "played"):
        raise Failed("the record did not come back")


def is_only_a_controller(container: Json) -> bool:
    return any(it.endswith("_PROCESS_ROLES=controller") for it in container["Config"]["Env"])


def use(nodes: list[Json]) -> list[str]:
    """Tries the first broker's advertised addresses, and returns them."""
    brokers = [it for it in nodes if not is_only_a_controller(it)]
    broker, serving = brokers[0], []
    run("docker", "exec", broker["Id"], "corelog", "topic", "create", "played")
    advertised = "".join(it for it in broker["Config"]["Env"] if "ADVERTISED_LISTENERS=" in it)
    bindings = broker["HostConfig"]["PortBindings"] or {}
    published = {it["HostPort"] for ports in bindings.values() for it in ports}
    networks = broker["NetworkSettings"]["Networks"].values()
    names = [broker["Name"][1:], *(name for it in networks for name in it["Aliases"] or [])]
    for host, port in re.findall(r"://([\w.-]+):(\d+)", advertised) or [(names[0], "9092")]:
        if host in ("localhost", "127.0.0.1") and port in published:
            round_trip([], f"{host}:{port}", len(brokers))
        elif host in names:
            round_trip(inside(broker), f"{host}:{port}", len(brokers))
        else:
            print(f"  {host}:{port} is not tried: it is neither published nor the broker's name")
            continue
        serving.append(f"{host}:{port}")
    if not serving:
        raise Failed("no client can reach an advertised address")
    return serving


def plays(file: Path, image: str) -> bool:
    with tempfile.TemporaryDirectory(prefix="corelog-compose-") as directory:
        translated = Path(directory, "compose.yaml")
        compose = [*COMPOSE, f"--file={translated}", f"--project-name=corelog-{os.getpid()}"]
        try:
            translated.write_text(yaml.safe_dump(translate(file.resolve(), image, Path(directory))))
            run(*compose, "up", "--detach")
            serving = use(wait_for_brokers(run(*compose, "ps", "--all", "--quiet").split()))
        except Failed as failure:
            print(f"FAIL: {file}: {failure}", flush=True)
            subprocess.run([*compose, "logs", "--tail=2"], check=False)
            return False
        finally:
            if translated.exists():
                run(*compose, "down", "--volumes", "--timeout=0")
    print(f"ok: {file}: {', '.join(serving)}", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("image", help="such as corelog:0.1.6")
    parser.add_argument("files", type=Path, nargs="+")
    options = parser.parse_args()
    results = [plays(file, options.image) for file in options.files]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
