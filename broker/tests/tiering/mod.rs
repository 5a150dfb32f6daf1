//! Tiered topics, on a folder as their store.

mod deleting;
mod faults;
mod fixture;
mod going_back;
mod reading;
mod replicas;
