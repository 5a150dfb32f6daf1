//! Reads the denials in audit logs, and in brokers' logs that contain audit events.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

use corelog_security::Acl;
use serde::Deserialize;

/// A longer line is no audit event.
const LINE_BYTES_MAX: u64 = 64 << 10;
pub const RIGHTS_MAX: usize = 200_000;
/// In a broker's log, precedes an event. Other lines may quote a client's imitation of one.
const LOG_TARGET: &str = "corelog_broker::listener::audit: ";

/// Each missing right, with the ACL that denies it, if any.
pub type Denials = BTreeMap<Acl, Option<String>>;

#[derive(Deserialize)]
struct AuditEvent {
    event: String,
    principal: String,
    operation: String,
    resource_type: String,
    resource_name: String,
    acl: Option<String>,
}

/// Stops once there are more than [`RIGHTS_MAX`] denials.
pub fn collect(input: &mut dyn Read, denials: &mut Denials) -> io::Result<()> {
    let mut input = BufReader::new(input);
    let mut line = Vec::new();
    while denials.len() <= RIGHTS_MAX {
        line.clear();
        match (&mut input)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)? as u64
        {
            0 => break,
            LINE_BYTES_MAX if !line.ends_with(b"\n") => {
                input.skip_until(b'\n')?;
            }
            _ => denials.extend(parse(&String::from_utf8_lossy(&line))),
        }
    }
    Ok(())
}

fn parse(line: &str) -> Option<(Acl, Option<String>)> {
    let (prefix, json) = line.split_at(line.find('{')?);
    if !prefix.is_empty() && prefix.strip_suffix(LOG_TARGET)?.contains("::") {
        return None;
    }
    let event: AuditEvent = serde_json::from_str(json).ok()?;
    let acl = Acl::allow(
        &event.principal,
        event.operation.parse().ok()?,
        event.resource_type.parse().ok()?,
        &event.resource_name,
    );
    (event.event == "authorization").then_some((acl, event.acl))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_another_log_line_quotes_is_ignored() {
        let event = r#"{"event":"authorization","principal":"User:a","operation":"read","resource_type":"topic","resource_name":"t"}"#;
        for (prefix, expected) in [
            (String::new(), 1),
            (format!("12:00:00Z INFO {LOG_TARGET}"), 1),
            (
                format!("12:00:00Z INFO corelog_broker::peer: client={LOG_TARGET}"),
                0,
            ),
            ("x".repeat(LINE_BYTES_MAX as usize), 0),
        ] {
            let mut denials = Denials::new();
            assert!(collect(&mut format!("{prefix}{event}\n").as_bytes(), &mut denials).is_ok());
            assert_eq!(denials.len(), expected, "{prefix:.80}");
        }
    }
}
