//! Fixtures for the tests of this crate and of the crates above it.

pub mod one_topic;
pub mod parts;
