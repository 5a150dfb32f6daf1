#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use corelog_runtime::Simulator;
use serde_json::Value;

use super::*;

fn denial(topic: &str) -> Event {
    Event {
        action: Action::Authorization {
            operation: "read",
            resource_type: "topic",
            resource_name: bounded(topic),
            acl: None,
        },
        outcome: "denied",
        principal: Some("User:alice".to_owned()),
        address: [10, 0, 0, 1].into(),
        client_id: "billing".to_owned(),
        protocol: "kafka",
    }
}

fn lines_of(scenario: impl AsyncFnOnce(&Rc<AuditLog>)) -> Vec<Value> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.log");
    let file = Arc::new(AuditFile::open(&path).unwrap());
    Simulator::new(1).run(async { scenario(&AuditLog::new(Some(file), Rc::default())).await });
    let text = fs::read_to_string(path).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[test]
fn a_line_keeps_its_format_whatever_the_client_sends() {
    let expected = concat!(
        r#"{"time":"1970-01-01T00:00:01.500Z","event":"authorization","operation":"read","#,
        r#""resource_type":"topic","resource_name":"a\n\"\u202e","outcome":"denied","#,
        r#""principal":"User:alice","address":"10.0.0.1","client_id":"billing","#,
        r#""protocol":"kafka","count":2}"#,
    );
    assert_eq!(denial("a\n\"\u{202e}").line(1500, 2), expected);
    assert_eq!(bounded("€".repeat(1000)), "€".repeat(170) + "…");
}

#[test]
fn equal_events_are_one_line_a_minute_with_a_count() {
    let lines = lines_of(async |log| {
        for events in [10, 5, 0, 1] {
            (0..events).for_each(|_| log.count(denial("orders")));
            sleep(MERGE_INTERVAL + Duration::from_secs(1)).await;
        }
    });
    let counts: Vec<_> = lines
        .iter()
        .map(|it| it["count"].as_u64().unwrap())
        .collect();
    assert_eq!(counts, [1, 9, 5, 1]);
}

#[test]
fn a_flood_of_denials_is_counted_as_lost_and_hides_no_login_or_other_principal() {
    let lines = lines_of(async |log| {
        for user in 0..5 {
            for topic in 0..=DENIALS_PER_PRINCIPAL_MAX {
                log.count(Event {
                    principal: Some(format!("User:{user}")),
                    ..denial(&topic.to_string())
                });
            }
        }
        log.count(Event {
            action: Action::Login {
                method: "SSL",
                reason: None,
            },
            ..denial("")
        });
        assert_eq!(
            log.metrics.audit_lost.get(),
            DENIALS_PER_PRINCIPAL_MAX as u64 + 5
        );
    });
    assert_eq!(lines.len(), EVENTS_MAX + 1);
    assert_eq!(lines[DENIALS_PER_PRINCIPAL_MAX]["principal"], "User:1");
    assert_eq!(lines[EVENTS_MAX]["event"], "login");
}

#[test]
fn a_rotated_file_is_created_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.log");
    let file = AuditFile::open(&path).unwrap();
    fs::rename(&path, path.with_extension("1")).unwrap();
    file.append("{}".to_owned(), 1);
    drop(file);
    assert_eq!(fs::read_to_string(path).unwrap(), "{}\n");
}
