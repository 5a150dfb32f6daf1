//! When ACLs are enforced (decision 35).

use std::net::SocketAddr;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::create_acls::AclCreation;
use corelog_protocol::kafka::messages::{CreateAclsRequest, CreateAclsResponse};
use corelog_protocol::native::{
    AlterAclsRequest, AlterAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
};
use corelog_protocol::security::{AclMode, Operation, PatternType, Permission, ResourceType};

use crate::harness::{BrokerProcess, Cluster, Connect, Connection, until};
use crate::kafka::KafkaClient;

const MIXED: &str = "security.protocols = 'PLAINTEXT,SASL_PLAINTEXT'";

fn create_acl(broker: &BrokerProcess) -> ErrorCode {
    let request = CreateAclsRequest {
        creations: vec![AclCreation {
            resource_type: ResourceType::Topic.id(),
            resource_name: "orders",
            resource_pattern_type: PatternType::Literal.id(),
            principal: "User:*",
            host: "10.0.0.0/8",
            operation: Operation::All.id(),
            permission_type: Permission::Deny.id(),
        }],
    };
    let response: CreateAclsResponse<'_> =
        KafkaClient::connect(broker.kafka()).call(KafkaApi::CreateAcls, 2, &request);
    ErrorCode::from_code(response.results[0].error_code).unwrap()
}

fn mode_at(native: SocketAddr) -> AclMode {
    let response: DescribeAclsResponse =
        Connection::open(native, None).ask(&DescribeAclsRequest::default());
    response.mode
}

#[test]
fn enforcement_outlasts_the_settings_that_began_it() {
    let dir = tempfile::tempdir().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, "security.protocols = 'SASL_PLAINTEXT'");
    until(|| {
        broker
            .stderr_text()
            .contains("`allow.everyone.if.no.acl.found=true`")
    });
    // No client is answered before the mode is recorded.
    assert!(crate::authentication::plain(&broker, "nobody", "fake").is_err());
    broker.kill();
    let broker = BrokerProcess::start_with(dir.path(), 1, MIXED);
    assert_eq!(create_acl(&broker), ErrorCode::ClusterAuthorizationFailed);
    until(|| broker.stderr_text().contains("also for PLAINTEXT clients"));
}

#[test]
fn kafkas_clients_create_an_acl_without_effect_only_in_a_chosen_mode() {
    let dir = tempfile::tempdir().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, MIXED);
    assert_eq!(create_acl(&broker), ErrorCode::SecurityDisabled);
    let mut request = AlterAclsRequest::default();
    request.mode = Some(AclMode::Off);
    let _: AlterAclsResponse = broker.connect().ask(&request);
    assert_eq!(create_acl(&broker), ErrorCode::None);
}

#[test]
fn all_brokers_enforce_once_one_of_them_would_deny_something() {
    let mut cluster = Cluster::plan(
        &[1, 2],
        "cluster.secret = 'fake'\nallow.everyone.if.no.acl.found = true\n",
    );
    cluster.spawn(
        1,
        &[
            "--set",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ],
    );
    cluster.spawn(2, &[]);
    cluster.wait_for(&[1, 2]);
    assert_eq!(mode_at(cluster.address(2)), AclMode::Off);
    until(|| create_acl(cluster.broker(1)) == ErrorCode::None);
    until(|| mode_at(cluster.address(2)) == AclMode::Enforce);
}
