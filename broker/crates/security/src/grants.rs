//! Caches what each principal may do to each topic, so that produces and fetches cost the same with
//! any number of ACLs. Not shared between shards.

use std::net::IpAddr;
use std::sync::{Arc, Weak};

use corelog_protocol::TopicId;
use foldhash::HashMap;

use crate::canary::{Canary, is_planted};
use crate::{Operations, Principal, Requester, ResourceType, SecurityImage};

/// One entry more empties the cache.
const ENTRIES_MAX: usize = 65_536;

#[derive(Default)]
pub struct Grants {
    /// The image that the entries were computed from.
    security: Weak<SecurityImage>,
    /// The address is set only if some ACL names a host.
    by_principal: HashMap<Principal, HashMap<(TopicId, Option<IpAddr>), Operations>>,
    entries: usize,
}

impl Grants {
    /// Like [`Requester::operations`]. Calls `name` on a cache miss, and returns `None` if that does.
    pub fn of_topic<'a>(
        &mut self,
        security: &Arc<SecurityImage>,
        requester: &Requester,
        topic: TopicId,
        name: impl FnOnce() -> Option<&'a str>,
    ) -> Option<Operations> {
        // Never cached: a certificate or token can bear the name of the super user `local`.
        if requester.is_super_user {
            return Some(Operations::ALL);
        }
        if !std::ptr::eq(self.security.as_ptr(), Arc::as_ptr(security))
            && !is_planted(Canary::GrantsKeptAfterChange)
        {
            self.reset(security);
        }
        let key = (
            topic,
            security
                .acls()
                .has_host_rules()
                .then_some(requester.address),
        );
        let own = self.by_principal.get(&requester.principal);
        if let Some(operations) = own.and_then(|it| it.get(&key)) {
            return Some(*operations);
        }
        let operations = requester.operations(security, ResourceType::Topic, name()?);
        if self.entries == ENTRIES_MAX {
            self.reset(security);
        }
        self.entries += 1;
        let own = self.by_principal.entry(requester.principal.clone());
        own.or_default().insert(key, operations);
        Some(operations)
    }

    fn reset(&mut self, security: &Arc<SecurityImage>) {
        *self = Self {
            security: Arc::downgrade(security),
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Acl, AclMode, Operation, SecurityRecord};

    fn alice(host: u8) -> Requester {
        Requester {
            principal: Principal::user("alice"),
            address: IpAddr::from([10, 0, 0, host]),
            is_super_user: false,
            default_mode: AclMode::Enforce,
            allow_if_no_acl: false,
        }
    }

    #[test]
    fn a_grant_holds_for_no_other_principal_or_host() {
        let acl = Acl::allow("User:alice", Operation::Read, ResourceType::Topic, "orders");
        let mut security = SecurityImage::default();
        security.apply(&SecurityRecord::AclAdded(acl.with_host("10.0.0.1")));
        let (security, mut grants) = (Arc::new(security), Grants::default());
        let bob = Requester {
            principal: Principal::user("bob"),
            ..alice(1)
        };
        let namesake = Requester {
            is_super_user: true,
            ..alice(2)
        };
        for (requester, may_read) in [
            (alice(1), true),
            (bob, false),
            (namesake, true),
            (alice(2), false),
        ] {
            let granted = grants.of_topic(&security, &requester, TopicId::ZERO, || Some("orders"));
            assert_eq!(
                granted.map(|it| it.contains(Operation::Read)),
                Some(may_read),
                "{requester:?}"
            );
        }
    }

    #[test]
    fn a_full_cache_starts_anew() {
        let (security, mut grants, alice) = (Arc::default(), Grants::default(), alice(1));
        let mut is_known = |number: usize, name| {
            let topic = TopicId::from_bytes((number as u128).to_le_bytes());
            grants.of_topic(&security, &alice, topic, || name).is_some()
        };
        assert!((0..ENTRIES_MAX).all(|number| is_known(number, Some("orders"))));
        assert!(is_known(0, None));
        assert!(is_known(ENTRIES_MAX, Some("orders")));
        assert!(!is_known(0, None));
    }
}
