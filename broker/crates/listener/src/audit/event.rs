//! The audit log's line format. `corelog acl missing` and operators' tools parse it.

use std::fmt::Display;
use std::net::IpAddr;

use corelog_telemetry::printable::PrintableJson;
use serde::Serialize;

/// Longer texts are cut, and end in an ellipsis.
const TEXT_BYTES_MAX: usize = 512;

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub(crate) struct Event {
    #[serde(flatten)]
    pub(crate) action: Action,
    pub(crate) outcome: &'static str,
    pub(crate) principal: Option<String>,
    pub(crate) address: IpAddr,
    pub(crate) client_id: String,
    pub(crate) protocol: &'static str,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(crate) enum Action {
    Login {
        method: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// A missing right.
    Authorization {
        operation: &'static str,
        resource_type: &'static str,
        resource_name: String,
        /// The deny ACL that decided.
        #[serde(skip_serializing_if = "Option::is_none")]
        acl: Option<String>,
    },
    Change {
        what: String,
    },
}

impl Event {
    /// One JSON object, without a line end.
    pub(super) fn line(&self, unix_millis: i64, count: u64) -> String {
        #[derive(Serialize)]
        struct Line<'a> {
            time: String,
            #[serde(flatten)]
            event: &'a Event,
            count: u64,
        }
        let time = jiff::Timestamp::from_millisecond(unix_millis).unwrap_or_default();
        let line = Line {
            time: format!("{time:.3}"),
            event: self,
            count,
        };
        let json = serde_json::to_string(&line).expect("texts and numbers serialize");
        PrintableJson(&json).to_string()
    }
}

/// Limits a text that a client may have chosen.
pub(crate) fn bounded(text: impl Display) -> String {
    // The precision counts characters, and spares copying all of a long string.
    let text = format!("{text:.*}", TEXT_BYTES_MAX + 1);
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let end = (0..=TEXT_BYTES_MAX).rfind(|at| text.is_char_boundary(*at));
    format!("{}…", &text[..end.unwrap_or(0)])
}
