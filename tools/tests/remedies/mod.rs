//! The printed remedies that can remove data. Each test provokes a message on three brokers, does
//! what it says, and finds every record that doing nothing would have kept.

mod all_damaged;
mod broker_backups;
mod damaged_logs;
mod deletions;
mod failed_restores;
mod groups;
mod imports;
mod lost_brokers;
mod metadata;
mod mirrors;
mod objects;
mod old_metadata;
mod restores;
mod site;
mod transactions;
