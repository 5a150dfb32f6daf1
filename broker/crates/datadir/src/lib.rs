//! A node's data directory, for the broker and for the tools that work on a stopped one.

pub mod core_choice;
pub mod data_dir;
pub mod folder_check;
pub mod metadata_copy;
