//! Copies the source's ACLs.
//!
//! Each is created once, so one that an operator deletes in the target does not return, and two
//! clusters that mirror each other do not restore what one of them has revoked. Only copied ACLs
//! are deleted.

use std::collections::{HashMap, HashSet};

use corelog_client::Admin;
use corelog_client::security::{Acl, AclFilter, AclMode, PatternType, Permission, ResourceType};
use corelog_collections::DynSort;
use corelog_security::SecurityChange;
use futures_util::future::LocalBoxFuture;

use super::arguments::Security;
use super::problem::Problem;
use super::some_of;
use super::source::Source;
use super::state::{AclOrigin, Key};
use super::state_topic::StateTopic;

const ACLS_PER_REQUEST: usize = 200;

/// The ACLs of both clusters.
pub struct Acls {
    pub source: HashSet<Acl>,
    pub target: HashSet<Acl>,
    /// Why the target would protect the topics less than the source does.
    pub weakness: Option<Problem>,
    /// The target's `allow.everyone.if.no.acl.found`. Kafka does not reveal its own.
    pub allows_without_acl: bool,
}

#[derive(Default)]
struct Plan {
    create: Vec<Acl>,
    delete: Vec<Acl>,
    /// Deleted at the source, but not copied, or of a promoted topic.
    keep: Vec<Acl>,
    /// What the state says once the others are created and deleted.
    origins: Vec<(Acl, Option<AclOrigin>)>,
}

pub fn not_copied(error: &anyhow::Error) -> Problem {
    Problem::new(
        format!("the ACLs cannot be copied: {error:#}"),
        "correct that, or create the ACLs yourself and give --security none",
    )
}

impl Acls {
    /// `None` if there is nothing to copy.
    pub fn list<'a>(
        source: &'a Source,
        admin: &'a Admin,
        security: Security,
    ) -> LocalBoxFuture<'a, anyhow::Result<Option<Self>>> {
        Box::pin(async move {
            if security == Security::None {
                return Ok(None);
            }
            let Some(listed) = source.acls().await? else {
                return Ok(None);
            };
            let target = admin.describe_acls(&AclFilter::default()).await?;
            let mut weakness = (target.mode != AclMode::Enforce).then(|| {
            Problem::new(
                "the source uses ACLs, and this cluster does not enforce them".to_owned(),
                "run `corelog acl mode enforce`, or give --security partial to serve the topics \
                 unprotected",
            )
        });
            let mut source = HashSet::new();
            for acl in listed {
                match SecurityChange::CreateAcl(acl.clone()).validate() {
                    Ok(()) => drop(source.insert(acl)),
                    Err(error) => {
                        weakness.get_or_insert(Problem::new(
                        format!("the ACL \"{acl}\" cannot be stored: {}", error.message),
                        "add another in its place with `corelog acl add`, then give --security partial",
                    ));
                    }
                }
            }
            Ok(Some(Self {
                source,
                target: target.acls.into_iter().collect(),
                weakness,
                allows_without_acl: target.allow_if_no_acl,
            }))
        })
    }

    /// Returns a line for each kind of change.
    pub(super) async fn copy(
        &self,
        admin: &Admin,
        state: &StateTopic,
        cluster_id: &str,
        promoted: &HashSet<&str>,
    ) -> anyhow::Result<Vec<String>> {
        // After the listing, so that another copier's ACL is not taken for the target's own.
        state.refresh().await?;
        let plan = self.plan(
            state.get().acls.get(cluster_id).unwrap_or(&HashMap::new()),
            promoted,
        );
        let key = |acl: &Acl| Key::Acl(cluster_id.to_owned(), acl.clone());
        for some in plan.create.chunks(ACLS_PER_REQUEST) {
            state
                .write(
                    some.iter()
                        .map(|it| key(it).set(&AclOrigin::Copying))
                        .collect(),
                )
                .await?;
            admin.create_acls(some).await?;
        }
        for some in plan.delete.chunks(ACLS_PER_REQUEST) {
            admin
                .delete_acls(&Vec::from_iter(some.iter().map(AclFilter::from)))
                .await?;
        }
        let changes = plan.origins.iter().map(|(acl, origin)| match origin {
            Some(origin) => key(acl).set(origin),
            None => key(acl).delete(),
        });
        state.write(changes.collect()).await?;
        let mut lines = Vec::new();
        for (what, acls) in [
            ("created ACLs", plan.create),
            ("deleted ACLs", plan.delete),
            (
                "these ACLs were deleted at the source, but stay here",
                plan.keep,
            ),
        ] {
            let acls = Vec::from_iter(acls.iter().map(Acl::to_string));
            lines.extend((!acls.is_empty()).then(|| format!("{what}: {}", some_of(&acls))));
        }
        Ok(lines)
    }

    fn plan(&self, origins: &HashMap<Acl, AclOrigin>, promoted: &HashSet<&str>) -> Plan {
        // Closing or removing a moved topic at the source must not lock out its clients here.
        let follows = |acl: &Acl| {
            (acl.resource_type, acl.pattern_type) != (ResourceType::Topic, PatternType::Literal)
                || !promoted.contains(acl.resource_name.as_str())
        };
        let mut plan = Plan::default();
        let new = Vec::from_iter(self.source.iter().filter(|it| {
            follows(it) && matches!(origins.get(it), None | Some(AclOrigin::Copying))
        }));
        let is_needed = |acl: &Acl| follows(acl) || new.iter().any(|it| restricts(acl, it));
        for acl in self.source.iter().filter(|it| is_needed(it)) {
            let origin = match origins.get(acl) {
                Some(AclOrigin::Copied | AclOrigin::Target) => continue,
                None if self.target.contains(acl) => AclOrigin::Target,
                None | Some(AclOrigin::Copying) => {
                    plan.create.push(acl.clone());
                    AclOrigin::Copied
                }
            };
            plan.origins.push((acl.clone(), Some(origin)));
        }
        for (acl, origin) in origins.iter().filter(|it| !self.source.contains(it.0)) {
            if *origin != AclOrigin::Target && follows(acl) {
                plan.delete.push(acl.clone());
            } else if self.target.contains(acl) {
                plan.keep.push(acl.clone());
            }
            plan.origins.push((acl.clone(), None));
        }
        // Denials are created first and deleted last, so that no step allows too much.
        plan.create
            .dyn_sort_by_key(|it| it.permission != Permission::Deny);
        plan.delete
            .dyn_sort_by_key(|it| it.permission == Permission::Deny);
        plan
    }
}

/// Whether `denial`, which names one topic, may take away a part of what `grant` allows.
fn restricts(denial: &Acl, grant: &Acl) -> bool {
    let principals = [denial.principal.as_str(), &grant.principal];
    (denial.permission, grant.permission) == (Permission::Deny, Permission::Allow)
        && grant.resource_type == ResourceType::Topic
        && grant.covers(&denial.resource_name)
        && (principals[0] == principals[1] || principals.contains(&"User:*"))
}

#[cfg(test)]
mod tests {
    use corelog_client::security::Operation;

    use super::AclOrigin::{Copied, Copying, Target};
    use super::*;

    #[test]
    fn a_promoted_topic_gets_a_denial_only_with_the_grant_that_it_restricts() {
        let denial = Acl::deny("User:a", Operation::Read, ResourceType::Topic, "promoted");
        for (user, is_copied) in [("User:a", true), ("User:*", true), ("User:b", false)] {
            let grant = Acl::allow(user, Operation::Read, ResourceType::Topic, "*");
            let acls = Acls {
                source: [grant, denial.clone()].into(),
                target: HashSet::new(),
                weakness: None,
                allows_without_acl: false,
            };
            let plan = acls.plan(&HashMap::new(), &["promoted"].into());
            assert_eq!(plan.create[0] == denial, is_copied, "{user}");
        }
    }

    #[test]
    fn an_acl_is_created_once_and_deleted_only_if_it_was_copied() {
        for (topic, at_source, at_target, origin, expected) in [
            ("new", true, false, None, (1, 0, Some(Copied))),
            (
                "interrupted",
                true,
                false,
                Some(Copying),
                (1, 0, Some(Copied)),
            ),
            ("on both", true, true, None, (0, 0, Some(Target))),
            (
                "revoked here",
                true,
                false,
                Some(Copied),
                (0, 0, Some(Copied)),
            ),
            (
                "in a circle",
                true,
                false,
                Some(Target),
                (0, 0, Some(Target)),
            ),
            ("revoked there", false, true, Some(Copied), (0, 1, None)),
            ("own", false, true, Some(Target), (0, 0, None)),
            ("promoted", true, false, None, (0, 0, None)),
            ("promoted", false, true, Some(Copied), (0, 0, None)),
        ] {
            let acl = Acl::allow("User:a", Operation::Read, ResourceType::Topic, topic);
            let [source, target] =
                [at_source, at_target].map(|it| HashSet::from_iter(it.then(|| acl.clone())));
            let acls = Acls {
                source,
                target,
                weakness: None,
                allows_without_acl: false,
            };
            let plan = acls.plan(
                &HashMap::from_iter(origin.map(|it| (acl, it))),
                &["promoted"].into(),
            );
            let origin = plan.origins.first().map_or(origin, |it| it.1);
            assert_eq!(
                (plan.create.len(), plan.delete.len(), origin),
                expected,
                "{topic}"
            );
        }
    }
}
