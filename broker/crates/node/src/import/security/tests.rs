//! Imports from a secured Kafka, on a simulated disk.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use corelog_controller::testing::alone;
use corelog_metadata::MetadataImage;
use corelog_runtime::Simulator;
use corelog_runtime::testing::seeds;
use corelog_security::{AclFilter, ScramCredential, ScramMechanism, UserChange};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::import::Import;
use crate::import::fixture::{denial, kafkas_log, put_log};
use crate::import::tests::put_partition;

/// The numbers of ACLs, users and quotas in the fixture.
const ALL: [usize; 3] = [2, 2, 2];
const NONE: [usize; 3] = [0, 0, 0];

fn counts(image: &MetadataImage) -> [usize; 3] {
    let it = &image.security;
    [
        it.acls().iter().count(),
        it.users().len(),
        it.quotas().iter().count(),
    ]
}

fn copied(seed: u64, partitions: &[&str], records: &[&[u8]]) -> (Simulator, Storage) {
    let simulator = Simulator::new(seed);
    let disk = simulator.disk();
    put_log(&disk, &kafkas_log(records));
    for dir in partitions {
        put_partition(&disk, &format!("import/{dir}"), 1);
    }
    (simulator, Storage::simulated(disk))
}

/// Starts a broker with an authorizer, after the operator's `changes`.
async fn start(
    storage: &Storage,
    setting: ImportSecurity,
    changes: Vec<SecurityChange>,
) -> Arc<MetadataImage> {
    let config = BrokerConfig {
        authorizer_class_name: Some(
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        ),
        import_security: setting,
        ..BrokerConfig::default()
    };
    let (_node, controller) = alone::start(storage, 1).await.unwrap();
    let command = Command::Security(SecurityCommand::Alter {
        changes,
        atomic: true,
        validate_only: false,
    });
    controller.execute_standalone(command).await.unwrap();
    let mut import = Import::find(storage).await.unwrap();
    import
        .create_metadata(storage, &controller, &config, None)
        .await
        .unwrap();
    let image = controller.image();
    controller.close().await.unwrap();
    image
}

fn change_app(change: UserChange) -> SecurityChange {
    let name = "app".to_owned();
    SecurityChange::User { name, change }
}

#[test]
fn topics_wait_for_their_acls_unless_the_operator_does_without() {
    use AclMode::{Enforce, Off, Report};
    use ImportSecurity::{All, Auto, None, Partial};
    let (by_name, unknown, valid) = (denial(3, "eve.example"), denial(99, "*"), denial(3, "*"));
    let (no_op, cut): (&[u8], _) = (&[1, 20, 0, 0], &valid[..30]);
    let unknown_quota = b"\x01\x0e\x00\x02\x05user\x00\x00\x04new\x40\0\0\0\0\0\0\0\x00\x00";
    for (record, mode, setting, expected) in [
        (no_op, Enforce, Auto, (true, ALL)),
        (no_op, Off, Auto, (false, NONE)),
        (no_op, Report, All, (false, NONE)),
        (no_op, Off, Partial, (true, ALL)),
        (no_op, Enforce, None, (true, NONE)),
        (unknown_quota, Enforce, Auto, (true, ALL)),
        (&valid, Enforce, Auto, (true, [3, 2, 2])),
        (&by_name, Enforce, Auto, (false, NONE)),
        (&unknown, Enforce, Auto, (false, NONE)),
        (&by_name, Enforce, Partial, (true, ALL)),
        (cut, Enforce, Partial, (false, NONE)),
        (cut, Enforce, None, (true, NONE)),
    ] {
        let (mut simulator, storage) = copied(0, &["orders-0"], &[record]);
        let image = simulator.run(start(
            &storage,
            setting,
            vec![SecurityChange::SetAclMode(mode)],
        ));
        let found = (image.topic("orders").is_some(), counts(&image));
        assert_eq!(found, expected, "{record:?} {mode} {setting:?}");
        assert_eq!(image.security.acl_mode(), Some(mode));
    }
}

#[test]
fn without_a_new_topic_they_come_only_on_request() {
    let (mut simulator, storage) = copied(0, &[], &[]);
    for (setting, expected) in [(ImportSecurity::Auto, NONE), (ImportSecurity::All, ALL)] {
        assert_eq!(
            counts(&simulator.run(start(&storage, setting, vec![]))),
            expected
        );
    }
    let list = simulator.disk().contents(Path::new(IMPORTED)).unwrap();
    let expected = "acl EAlTmvIeTJGXFFjPu3VBjg\n\
                    acl ZUtzj4lQR9e8Fz0xKORfXQ\n\
                    quota producer_byte_rate client-id=<default> user=app\n\
                    quota request_percentage user=<default>\n\
                    user app\n\
                    user owner\n";
    assert_eq!(String::from_utf8_lossy(&list), expected);
}

#[test]
fn an_existing_user_stays_and_what_was_deleted_does_not_return() {
    let (mut simulator, storage) = copied(0, &["orders-0"], &[]);
    let ours = ScramCredential::new(vec![1], vec![2; 32], vec![3; 32], 4096);
    let ours = [(ScramMechanism::Sha256, ours)];
    let create = change_app(UserChange::Create(ours.clone().into()));
    let image = simulator.run(start(&storage, ImportSecurity::Auto, vec![create]));
    assert_eq!(counts(&image), ALL);
    assert_eq!(image.security.user("app").unwrap().credentials, ours.into());

    // A newer copy has another topic, and one more ACL.
    put_partition(&simulator.disk(), "import/later-0", 1);
    put_log(&simulator.disk(), &kafkas_log(&[&denial(3, "*")]));
    let delete = vec![
        change_app(UserChange::Delete),
        SecurityChange::DeleteAcls(AclFilter::default()),
    ];
    let image = simulator.run(start(&storage, ImportSecurity::Auto, delete));
    assert!(image.topic("later").is_some());
    assert_eq!(counts(&image), [1, 1, 2]);
}

/// The machine crashes during an import. A topic that outlived its ACLs would be open, and a list
/// that outlived them would keep them from ever being imported.
#[test]
fn a_crash_leaves_no_topic_without_its_acls() {
    let (seeds, mut stages) = (seeds(60), BTreeSet::new());
    let count = seeds.len();
    for seed in seeds {
        println!("seed {seed}");
        let (mut simulator, storage) = copied(seed, &["orders-0"], &[]);
        let life = Duration::from_micros(StdRng::seed_from_u64(seed).random_range(100..30_000));
        simulator.run_until(life, start(&storage, ImportSecurity::Auto, vec![]));
        simulator.crash();
        let image = simulator.run(async { alone::start(&storage, 1).await.unwrap().1.image() });
        simulator.kill();
        let is_listed = simulator.disk().contents(Path::new(IMPORTED)).is_some();
        let stage = [
            image.topic("orders").is_some(),
            is_listed,
            counts(&image) == ALL,
        ];
        assert!(stage.is_sorted(), "{stage:?}");
        stages.insert(stage);
        let image = simulator.run(start(&storage, ImportSecurity::Auto, vec![]));
        assert!(image.topic("orders").is_some());
        assert_eq!(counts(&image), ALL);
    }
    assert!(
        count < 60 || stages.len() >= 3,
        "only stopped at {stages:?}"
    );
}
