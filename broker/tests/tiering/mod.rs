//! Tiered topics, on a folder as their store.

mod deleting;
mod faults;
mod fixture;
mod reading;
mod replicas;
