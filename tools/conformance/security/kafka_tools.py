"""`kafka-configs` and `kafka-acls` manage users, rights and quotas."""

from clients import JAVA_ERRORS, Client, java
from cluster import PASSWORD, Cluster, output_of


def run(cluster: Cluster, tool: str, arguments: str) -> str:
    command = java("kafka-tools", f"org.apache.kafka.tools.{tool}")
    options = ["--bootstrap-server", cluster.address, "--command-config", f"{cluster.certificates}/java.properties"]
    return output_of(*command, *options, *arguments.split()).decode()


def users_and_acls(cluster: Cluster) -> None:
    def log_in() -> tuple[int, str]:
        return Client(java("kafka-tools", "Login"), *JAVA_ERRORS).run(cluster, LOGIN="bob", TOPIC="bobs-topic")

    cluster.corelog("topic", "create", "bobs-topic")
    run(cluster, "ConfigCommand", f"--user bob --alter --add-config SCRAM-SHA-512=[iterations=8192,password={PASSWORD}]")
    assert "SCRAM-SHA-512=iterations=8192" in run(cluster, "ConfigCommand", "--user bob --describe")
    rights = "--allow-principal User:bob --producer --consumer --topic bobs- --group bobs- --resource-pattern-type prefixed"
    run(cluster, "AclCommand", f"--add {rights}")
    listed = run(cluster, "AclCommand", "--list --topic bobs-topic --resource-pattern-type match")
    assert "principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW" in listed, listed
    assert "User:bob" in cluster.corelog("acl", "list")
    status, output = log_in()
    assert status == 0, output

    run(cluster, "AclCommand", f"--remove --force {rights}")
    assert "AuthorizationException" in log_in()[1]
    run(cluster, "ConfigCommand", "--user bob --alter --delete-config SCRAM-SHA-512")
    assert "SaslAuthenticationException" in log_in()[1]


def quotas(cluster: Cluster) -> None:
    for entity in "--user carol --client loader", "--client-defaults":
        run(cluster, "ConfigCommand", f"{entity} --alter --add-config producer_byte_rate=1048576")
        assert "producer_byte_rate=1048576" in run(cluster, "ConfigCommand", f"{entity} --describe")
        assert "producer_byte_rate" in cluster.corelog("quota", "list")
        run(cluster, "ConfigCommand", f"{entity} --alter --delete-config producer_byte_rate")
        assert "producer_byte_rate" not in cluster.corelog("quota", "list")
