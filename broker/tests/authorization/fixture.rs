//! A broker that enforces ACLs.

use std::fs;

use corelog_client::{Admin, ClientConfig};
use corelog_protocol::sasl::{LOCAL_PASSWORD_FILE, LOCAL_USER};
use corelog_protocol::security::{Acl, AclFilter, AclMode, Operation, ResourceType};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::harness::BrokerProcess;

pub(super) const ANONYMOUS: &str = "User:ANONYMOUS";

pub(super) struct Enforcing {
    pub(super) admin: Admin,
    pub(super) runtime: Runtime,
    pub(super) broker: BrokerProcess,
    directory: TempDir,
}

impl Enforcing {
    /// At first anonymous clients may do everything.
    pub(super) fn start(settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let settings = format!(
            "audit.file = {:?}\n\
             offsets.topic.num.partitions = 1\n\
             transaction.state.log.num.partitions = 1\n\
             {settings}",
            directory.path().join("audit.log")
        );
        let broker = BrokerProcess::start_with(directory.path(), 2, &settings);
        let password = fs::read_to_string(directory.path().join("data").join(LOCAL_PASSWORD_FILE));
        let config = ClientConfig::new()
            .set("bootstrap.servers", broker.native().to_string())
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.username", LOCAL_USER)
            .set("sasl.password", password.unwrap().trim());
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let admin = runtime.block_on(Admin::new(&config)).unwrap();
        let fixture = Self {
            admin,
            runtime,
            broker,
            directory,
        };
        fixture.set_acls(&Acl::administrator(ANONYMOUS));
        fixture.set_mode(AclMode::Enforce);
        fixture
    }

    /// Replaces all ACLs.
    pub(super) fn set_acls(&self, acls: &[Acl]) {
        self.runtime.block_on(async {
            self.admin
                .delete_acls(&[AclFilter::default()])
                .await
                .unwrap();
            if !acls.is_empty() {
                self.admin.create_acls(acls).await.unwrap();
            }
        });
    }

    pub(super) fn set_mode(&self, mode: AclMode) {
        self.runtime
            .block_on(self.admin.set_acl_mode(mode))
            .unwrap();
    }

    /// Stops the broker, and returns its audit log.
    pub(super) fn stop(self) -> Vec<Value> {
        drop((self.admin, self.runtime));
        assert!(self.broker.stop().success());
        let text = fs::read_to_string(self.directory.path().join("audit.log")).unwrap();
        text.lines()
            .map(|it| serde_json::from_str(it).unwrap())
            .collect()
    }
}

pub(super) fn allow(operation: Operation, resource_type: ResourceType, name: &str) -> Acl {
    Acl::allow(ANONYMOUS, operation, resource_type, name)
}
