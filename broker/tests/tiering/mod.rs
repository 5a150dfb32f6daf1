//! Tiered topics, on a folder as their store.

mod copies;
mod deleting;
mod downloads;
mod faults;
mod fixture;
mod gaps;
mod going_back;
mod memory;
mod merging;
mod reading;
mod replicas;
