//! The printed remedies that can remove data. Each test provokes a message on three brokers, does
//! what it says, and finds every record that doing nothing would have kept.

mod damaged_logs;
mod failed_restores;
mod lost_brokers;
mod metadata;
mod mirrors;
mod objects;
mod restores;
mod site;
mod transactions;
