//! The real back end: direct I/O and sockets on the engine, and directory operations on a blocking
//! thread.

mod boot;
mod descriptors;
mod directory;
mod directory_syncs;
mod dirty_pages;
mod extents;
mod file;
mod file_system_syncs;
mod parallel_map;
mod retry;
mod shared_flush;
mod syncfs;
mod tcp;
mod tree_sync;

pub(super) use directory::Directory;
pub(super) use dirty_pages::CachedWrites;
pub(super) use file::DirectFile;
#[cfg(not(feature = "glommio"))]
pub(crate) use tcp::receive_now;
pub(super) use tcp::{TcpStream, send_now};
pub use tree_sync::{probe_permissions, sync_tree};
