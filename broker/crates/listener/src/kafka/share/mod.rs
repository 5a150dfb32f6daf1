//! Translates the requests of a share group's members for [`crate::share`].

mod heartbeat;
mod reply;
mod request;

pub(super) use heartbeat::handle as heartbeat;
pub(super) use reply::ShareReply;
pub(super) use request::handle as fetch_or_acknowledge;
