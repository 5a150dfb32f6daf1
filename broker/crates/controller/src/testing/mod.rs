//! Fixtures for the tests of the crates above this one.

pub mod alone;
