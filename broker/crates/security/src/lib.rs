//! Users, ACLs and client quotas: the part of the metadata image that says who may do what.
//!
//! No I/O. The controller decides changes, the metadata log stores them, and the listeners act on
//! the result.

mod acls;
mod address_range;
pub mod canary;
mod change;
mod grants;
mod image;
mod operations;
mod principal;
mod quotas;
mod requester;
mod user;

pub use acls::{Acls, Verdict};
pub use change::{CHANGES_MAX, SecurityChange, UserChange};
pub use corelog_protocol::sasl::{LOCAL_USER, ScramCredential, ScramMechanism};
pub use corelog_protocol::security::*;
pub use grants::Grants;
pub use image::{SaltKey, SecurityImage, SecurityRecord};
pub use operations::Operations;
pub use principal::{InvalidPrincipal, Principal};
pub use quotas::{Quota, Quotas};
pub use requester::Requester;
pub use user::{Credentials, User};
