//! ACLs, quotas and the audit log. The clients under test are anonymous, and the user `local` sets
//! their rights.

mod audit_log;
mod every_api;
mod fixture;
mod kafka_apis;
mod modes;
mod native_apis;
mod open_ports;
mod quotas;
mod visibility;
