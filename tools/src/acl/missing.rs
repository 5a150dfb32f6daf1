//! `corelog acl missing`: turns the denials in audit logs into commands.
//!
//! Clients choose the names in those logs, and the operator runs the output in a shell. So a name
//! never becomes shell syntax, an option or a wildcard.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use corelog_security::{Acl, Operation, ResourceType, SecurityChange};
use corelog_telemetry::printable::Printable;
use serde::Deserialize;
use serde_json::Value;

use super::arguments::check_effective;
use crate::args::Format;
use crate::output;
use crate::shell::{is_quotable, quoted};

/// A longer line is no audit event.
const LINE_BYTES_MAX: u64 = 64 << 10;
const RIGHTS_MAX: usize = 200_000;
/// In a broker's log, precedes an event. Other lines may quote a client's imitation of one.
const LOG_TARGET: &str = "corelog_broker::listener::audit: ";

/// Each missing right, with the ACL that denies it, if any.
type Denials = BTreeMap<Acl, Option<String>>;

#[derive(Deserialize)]
struct AuditEvent {
    event: String,
    principal: String,
    operation: String,
    resource_type: String,
    resource_name: String,
    acl: Option<String>,
}

pub(super) fn run(files: &[PathBuf], format: Format) -> anyhow::Result<()> {
    let mut denials = Denials::new();
    for path in files {
        let read = File::open(path).and_then(|file| collect(BufReader::new(file), &mut denials));
        read.with_context(|| format!("cannot read `{}`", path.display()))?;
        ensure!(
            denials.len() <= RIGHTS_MAX,
            "more than {RIGHTS_MAX} rights are missing: filter the files first"
        );
    }
    if denials.is_empty() && format == Format::Text {
        output::print_stderr("corelog: these files have no denied or reported request");
    }
    let needed = || {
        denials
            .iter()
            .filter(|(acl, by)| by.is_some() || !is_implied(acl, &denials))
    };
    let results = needed().map(|(acl, denied_by)| {
        let mut result = super::to_json(acl);
        result["command"] = command(acl, denied_by.as_deref()).into();
        result
    });
    output::print(format, &results.collect::<Value>(), |out| {
        needed().try_for_each(|(acl, by)| writeln!(out, "{}", command(acl, by.as_deref())))
    })
}

fn collect(mut input: impl BufRead, denials: &mut Denials) -> io::Result<()> {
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

/// Whether another suggested ACL allows this too.
fn is_implied(acl: &Acl, denials: &Denials) -> bool {
    use Operation::{Alter, Delete, Describe, Read, Write};
    let mut other = acl.clone();
    acl.operation == Describe
        && [Read, Write, Delete, Alter].into_iter().any(|operation| {
            other.operation = operation;
            denials.get(&other) == Some(&None)
        })
}

/// One line for a shell: the command, or a comment that says why there is none.
fn command(acl: &Acl, denied_by: Option<&str>) -> String {
    let (principal, name) = (&acl.principal, &acl.resource_name);
    let shown = Printable(acl).to_string();
    if let Some(denial) = denied_by {
        return format!("# `{}` overrides: {shown}", Printable(denial));
    }
    // The audit log ends a name that it has cut short with an ellipsis.
    let is_ordinary = is_quotable(&acl.to_string())
        && !shown.contains(['*', '…'])
        && check_effective(acl).is_ok()
        && SecurityChange::CreateAcl(acl.clone()).validate().is_ok();
    if !is_ordinary {
        return format!("# skipped for its unusual name: {shown}");
    }
    let resource = match acl.resource_type {
        ResourceType::Cluster => "cluster".to_owned(),
        kind if name.starts_with('-') => format!("{kind} -- {}", quoted(name)),
        kind => format!("{kind} {}", quoted(name)),
    };
    format!(
        "corelog acl add {} {} {resource}",
        quoted(principal),
        acl.operation
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_never_becomes_shell_syntax_an_option_or_a_wildcard() {
        let suggest = |principal, name| {
            command(
                &Acl::allow(principal, Operation::Read, ResourceType::Group, name),
                None,
            )
        };
        for (name, written) in [
            ("g", "g"),
            ("$(id); x", "'$(id); x'"),
            ("--deny", "-- --deny"),
        ] {
            assert_eq!(
                suggest("User:a", name),
                format!("corelog acl add User:a read group {written}")
            );
        }
        for (principal, name) in [
            ("User:*", "g"),
            ("User:a", "*"),
            ("User:a", "g\nid"),
            ("User:a", "'"),
            ("User:a", ""),
        ] {
            let line = suggest(principal, name);
            assert!(line.starts_with('#') && !line.contains('\n'), "{line}");
        }
    }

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
            assert!(collect(format!("{prefix}{event}\n").as_bytes(), &mut denials).is_ok());
            assert_eq!(denials.len(), expected, "{prefix:.80}");
        }
    }
}
