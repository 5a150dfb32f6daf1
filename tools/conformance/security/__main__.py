"""The checks of `run.sh --security`, for the clients named as arguments.

They run one at a time, because the brokers' counters show whether a client has re-authenticated.
"""

import os
import re
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
import kafka_tools
from clients import CLIENTS, Client
from cluster import PASSWORD, SESSION_SECONDS, Cluster
from launcher import Failed

Check = Callable[[Cluster], str | None]


def logs_in(name: str, mechanism: str, cluster: Cluster) -> str | None:
    client, topic = CLIENTS[name], f"allowed-{name}-{mechanism}"
    renews = client.reauthenticates and mechanism != "SSL"
    secret = cluster.token(3600) if mechanism == "OAUTHBEARER" else PASSWORD
    cluster.corelog("topic", "create", topic)
    before = cluster.counters()
    seconds = 3 * SESSION_SECONDS if renews else 0
    status, output = client.run(cluster, MECHANISM=mechanism, SECRET=secret, TOPIC=topic, DURATION=str(seconds))
    assert status == 0, output
    counted = cluster.counters() - before
    assert counted["logins_failed"] == 0, "a login failed"
    if not renews:
        return None
    renewals = counted["logins"] - counted["connections_accepted"]
    assert renewals > 0, "no connection has logged in twice"
    return f"{counted['produce_records']} records, {renewals} renewals, {counted['connections_rejected']} disconnects"


def fails(client: Client, error: str, cluster: Cluster, **changes: str) -> None:
    status, output = client.run(cluster, **changes)
    assert status == 1 and re.search(error, output), output


def logs_have_no_secret(cluster: Cluster) -> None:
    logs = cluster.logs()
    assert logs
    # All tokens begin with the same header.
    for secret in PASSWORD, "wrong-horse", cluster.token(0).split(".")[0]:
        assert secret not in logs, secret


def checks_of(name: str, cluster: Cluster) -> Iterator[tuple[str, Check]]:
    if name == "broker":
        yield "no-secret-in-logs", logs_have_no_secret
    elif name == "kafka-tools":
        yield "users-and-acls", kafka_tools.users_and_acls
        yield "quotas", kafka_tools.quotas
    else:
        client = CLIENTS[name]
        for mechanism in client.mechanisms:
            yield f"login-{mechanism.lower()}", partial(logs_in, name, mechanism)
        rejected = partial(fails, client, client.wrong_secret)
        yield "wrong-password", partial(rejected, SECRET="wrong-horse")
        if "OAUTHBEARER" in client.mechanisms:
            yield "expired-token", partial(rejected, MECHANISM="OAUTHBEARER", SECRET=cluster.token(-600))
        other_authority = str(cluster.other_certificates / "ca.pem")
        yield "wrong-authority", partial(fails, client, client.wrong_authority, CA=other_authority)
        yield "missing-right", partial(fails, client, client.missing_right)


def main() -> None:
    chosen = tuple(os.environ["CHECKS"].split("|"))
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory)) as cluster:
        cluster.set_up()
        for name in *sys.argv[1:], "broker":
            for title, check in checks_of(name, cluster):
                if not title.startswith(chosen):
                    continue
                try:
                    detail = check(cluster)
                    print(f"ok {name} {title}" + (f" ({detail})" if detail else ""), flush=True)
                except (AssertionError, Failed, subprocess.SubprocessError):
                    traceback.print_exc()
                    print(f"FAIL {name} {title}", flush=True)
        cluster.stop()


main()
