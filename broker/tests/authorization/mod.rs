//! ACLs, quotas and the audit log. The clients under test are anonymous, and the user `local` sets
//! their rights.

mod audit_log;
pub(crate) mod every_api;
mod fixture;
pub(crate) mod kafka_apis;
mod modes;
pub(crate) mod native_apis;
mod open_ports;
mod quotas;
mod share_groups;
mod visibility;
