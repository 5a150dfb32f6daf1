//! Applies metadata images: which replicas a shard opens and removes, and their roles.

pub(crate) mod apply;
pub(crate) mod deferred_opens;
#[cfg(test)]
mod image_tests;
pub(crate) mod imported_epochs;
pub(crate) mod metadata_cache;
pub(crate) mod ownership;
#[cfg(test)]
mod ownership_tests;
pub(crate) mod removals;
pub(crate) mod roles;
