//! Both listeners on a simulated machine, whose ACLs and quotas change.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod changes;
mod fixture;
mod quotas;
mod withdrawal;
