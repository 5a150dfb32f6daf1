//! Users, ACLs, quotas and `cluster.secret` change under faults, beside the usual workload.
//!
//! An administrator keeps replacing users, and granting and withdrawing a right. On each broker a
//! guest checks that it is served by exactly the users and ACLs that its own shard describes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::{
    AlterAclsRequest, AlterQuotasRequest, AlterUsersRequest, AuthenticateRequest,
    DescribeAclsRequest, DescribeAclsResponse, DescribeUsersRequest, DescribeUsersResponse,
    EncodeMessage, HelloRequest, HelloWithToken, ListOffsetsResponse, Message, QuotaAlteration,
    SaltedPassword, UserAction, UserAlteration,
};
use corelog_protocol::sasl::{MIN_ITERATIONS, ScramClient};
use corelog_protocol::{ErrorCode, OffsetQuery, PartitionIndex};
use corelog_runtime::{spawn, timeout};
use corelog_security::{
    Acl, AclFilter, AclMode, CLUSTER_NAME, Operation, Principal, QuotaEntity, QuotaKey, QuotaName,
    QuotaValue, ResourceType, ScramMechanism, SecurityImage,
};

use super::super::cluster::Cluster;
use super::super::faults;
use super::super::model::ExitKind;
use super::super::plan::{Node, Secrets, id_of};
use super::super::random::{any, once_in, pause};
use super::admin::SAFEST;
use super::connection::{ClientConnection, Request};

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(800);
const EVERYBODY: &str = "User:*";
const QUOTA: QuotaKey = QuotaKey::ConsumerByteRate;

/// What the cluster has acknowledged. A change without a response is left out.
#[derive(Default)]
struct Acknowledged {
    /// Whether each user exists.
    users: RefCell<BTreeMap<String, bool>>,
    quotas: RefCell<Vec<QuotaEntity>>,
    acls: RefCell<Vec<Acl>>,
    newest_user: Cell<u32>,
}

pub(crate) async fn run(cluster: &Rc<Cluster>) {
    let mut tasks = super::start(cluster).await;
    let mut enforce = AlterAclsRequest::default();
    enforce.creations = Acl::administrator(Principal::anonymous().as_str());
    enforce.creations.push(Acl::allow(
        EVERYBODY,
        Operation::Describe,
        ResourceType::Cluster,
        CLUSTER_NAME,
    ));
    enforce.mode = Some(AclMode::Enforce);
    if !administer(cluster, enforce).await {
        return cluster.fail("the ACL mode cannot be set".to_owned());
    }
    check_remote_password(cluster).await;
    let acknowledged = Rc::new(Acknowledged::default());
    tasks.push(spawn(administrator(
        Rc::clone(cluster),
        Rc::clone(&acknowledged),
    )));
    for node in cluster.brokers() {
        tasks.push(spawn(guest(
            Rc::clone(cluster),
            node,
            Rc::clone(&acknowledged),
        )));
    }
    for secrets in [Secrets::NewAndPrevious, Secrets::New] {
        cluster.plan.secrets.set(secrets);
        faults::inject_faults(cluster).await;
        faults::heal(cluster);
        // Faults have restarted only some nodes with these secrets.
        for node in cluster.nodes() {
            cluster.end(node, ExitKind::Kill);
            cluster.start(node);
            pause(100..1_000).await;
        }
    }
    // The model checks that every broker ends with this image, or a later one.
    let image = cluster.image();
    if !acknowledged.is_kept_by(&image.security) {
        cluster.fail("an acknowledged change of users, ACLs or quotas is lost".to_owned());
    }
}

/// The same request must fail from another machine, and succeed from a broker's own.
async fn check_remote_password(cluster: &Cluster) {
    let mut request = AlterUsersRequest::default();
    request.users.push(UserAlteration::new(
        &user_name(0),
        UserAction::Create,
        vec![password()],
    ));
    let address = cluster.address(any(cluster.brokers()).unwrap());
    if send(address, request.clone()).await.is_some() {
        cluster.fail("a password is accepted from another machine without TLS".to_owned());
    } else if !administer(cluster, request).await {
        cluster.fail("no user can be created".to_owned());
    }
}

impl Acknowledged {
    fn is_kept_by(&self, image: &SecurityImage) -> bool {
        let (users, quotas, acls) = (
            self.users.borrow(),
            self.quotas.borrow(),
            self.acls.borrow(),
        );
        users
            .iter()
            .all(|(name, exists)| image.user(name).is_some() == *exists)
            && quotas
                .iter()
                .all(|it| image.quotas().get(it, QUOTA).is_some())
            && acls.iter().all(|it| image.acls().contains(it))
    }
}

async fn administrator(cluster: Rc<Cluster>, acknowledged: Rc<Acknowledged>) {
    for step in 1..u32::MAX {
        if step % 4 == 1 {
            replace_user(&cluster, step, &acknowledged).await;
        }
        // Each change leaves a mark, so equal listings mean that none came between them.
        let mark = Acl::allow(
            "User:mark",
            Operation::Read,
            ResourceType::Group,
            &step.to_string(),
        );
        let mut request = AlterAclsRequest::default();
        request.deletions.push(AclFilter::from(&right()));
        request.creations.push(mark.clone());
        request.creations.extend(once_in(2).then(right));
        if administer(&cluster, request).await {
            acknowledged.acls.borrow_mut().push(mark);
        }
        pause(10..150).await;
    }
}

async fn replace_user(cluster: &Cluster, number: u32, acknowledged: &Acknowledged) {
    let alter = |name: &str, action, passwords| {
        let mut request = AlterUsersRequest::default();
        request
            .users
            .push(UserAlteration::new(name, action, passwords));
        administer(cluster, request)
    };
    let name = user_name(number);
    if !alter(&name, UserAction::Create, vec![password()]).await {
        return;
    }
    acknowledged.users.borrow_mut().insert(name.clone(), true);
    let old = user_name(acknowledged.newest_user.replace(number));
    acknowledged.users.borrow_mut().remove(&old);
    if alter(&old, UserAction::Delete, Vec::new()).await {
        acknowledged.users.borrow_mut().insert(old, false);
        cluster.model().count("users deleted");
    }
    let entity = QuotaEntity::default().with_user(QuotaName::Named(name));
    let mut request = AlterQuotasRequest::default();
    request.quotas.push(QuotaAlteration::new(
        entity.clone(),
        QUOTA,
        Some(QuotaValue::new(1e6)),
    ));
    if administer(cluster, request).await {
        acknowledged.quotas.borrow_mut().push(entity);
    }
}

/// Sends a request once, from a broker's own machine, because the simulation has no TLS for
/// passwords. Returns whether it was acknowledged.
async fn administer(cluster: &Cluster, request: impl EncodeMessage + 'static) -> bool {
    let node = any(cluster.brokers()).unwrap();
    let exchange = cluster
        .machine(node)
        .run(send(cluster.address(node), request));
    let response = timeout(RESPONSE_TIMEOUT, exchange).await;
    let is_acknowledged = matches!(response, Ok(Some(Some(()))));
    if is_acknowledged {
        cluster.model().count("security changes");
    }
    is_acknowledged
}

async fn send(address: SocketAddr, request: impl EncodeMessage) -> Option<()> {
    let mut connection = ClientConnection::dial(address).await?;
    connection.handshake(None).await?;
    connection.call(&request, &[]).await.map(drop)
}

async fn guest(cluster: Rc<Cluster>, node: Node, acknowledged: Rc<Acknowledged>) {
    loop {
        pause(10..100).await;
        let name = user_name(acknowledged.newest_user.get());
        let logged_in = timeout(RESPONSE_TIMEOUT, log_in(cluster.address(node), &name)).await;
        let Ok(Some(mut connection)) = logged_in else {
            continue;
        };
        while let Some(checked) = probe(&cluster, &mut connection, &name).await {
            cluster.check(checked.map_err(|fault| format!("broker {} {fault}", id_of(node))));
            pause(5..80).await;
        }
    }
}

/// `None` if the connection is closed or silent.
async fn probe(
    cluster: &Cluster,
    connection: &mut ClientConnection,
    name: &str,
) -> Option<Result<(), &'static str>> {
    let listed: DescribeUsersResponse = call(connection, &DescribeUsersRequest::default()).await?;
    if listed.users.iter().all(|user| user.name != name) {
        return Some(Err("serves a user that it has deleted"));
    }
    let topic = cluster.model().metadata.newest()?.topic(SAFEST)?.id;
    let request = super::reader::list_request((topic, PartitionIndex::ZERO), OffsetQuery::Earliest);
    let before: DescribeAclsResponse = call(connection, &DescribeAclsRequest::default()).await?;
    let offsets: ListOffsetsResponse = call(connection, &request).await?;
    let after: DescribeAclsResponse = call(connection, &DescribeAclsRequest::default()).await?;
    let is_denied = offsets.partitions[0].error == ErrorCode::TopicAuthorizationFailed;
    match (before.acls.contains(&right()), is_denied) {
        _ if before != after => {}
        (true, false) => cluster.model().count("requests allowed"),
        (false, true) => cluster.model().count("requests denied"),
        (true, true) => return Some(Err("denies a right that it has granted")),
        (false, false) => return Some(Err("serves by a right that it has withdrawn")),
    }
    Some(Ok(()))
}

async fn log_in(address: SocketAddr, name: &str) -> Option<ClientConnection> {
    let (mut connection, password) = (ClientConnection::dial(address).await?, password());
    let scram = ScramClient::new(password.mechanism, name, &[7; 16]);
    let hello = HelloRequest {
        min_version: 1,
        max_version: 1,
        auth_mechanism: Some(password.mechanism.name().to_owned()),
        auth_token: scram.first_message(),
        ..HelloRequest::default()
    };
    let hello: HelloWithToken = call(&mut connection, &hello).await?;
    let challenge = scram.read_challenge(&hello.auth_token).unwrap();
    let (proof, _) = challenge.respond(&password.salted_password);
    connection
        .call(&AuthenticateRequest::new(None, proof), &[])
        .await?;
    Some(connection)
}

async fn call<M: Message>(connection: &mut ClientConnection, request: &dyn Request) -> Option<M> {
    let (message, _) = timeout(RESPONSE_TIMEOUT, connection.call(request, &[]))
        .await
        .ok()??;
    Some(M::decode(&message).unwrap())
}

fn right() -> Acl {
    Acl::allow(EVERYBODY, Operation::Read, ResourceType::Topic, SAFEST)
}

fn user_name(number: u32) -> String {
    format!("guest-{number}")
}

/// Takes one round of PBKDF2, which SCRAM's server cannot tell.
fn password() -> SaltedPassword {
    let mut password = SaltedPassword::new(ScramMechanism::Sha256, b"password", b"salt", 1);
    password.iterations = MIN_ITERATIONS;
    password
}
