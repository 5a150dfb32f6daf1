//! The cluster's ACLs, indexed for authorization by the rules of Kafka's `StandardAuthorizer`.
//!
//! A question costs one lookup for the name, one for the wildcard, and one for each length that a
//! prefix has. So no prefix can hide another, as in a scan of sorted names (KAFKA-14265). Super
//! users and the ACL mode are the caller's concern.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::address_range::AddressRange;
use crate::canary::{Canary, is_planted};
use crate::{
    Acl, AclFilter, Operation, Operations, PatternType, Permission, Principal, ResourceType,
    WILDCARD,
};

const WILDCARD_PRINCIPAL: &str = "User:*";

/// A set of ACLs. A clone shares the rules of every pattern that it does not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    /// No map or list in here is empty.
    patterns: BTreeMap<(ResourceType, PatternShape), RulesByName>,
    host_rules: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PatternShape {
    Literal,
    /// A prefix of this many bytes.
    Prefix(usize),
}

/// Each list is sorted by ACL, and therefore by principal.
type RulesByName = BTreeMap<Arc<str>, Arc<Vec<Rule>>>;

/// The answer of the ACLs to one question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    Allowed(&'a Acl),
    Denied(&'a Acl),
    /// The resource has ACLs, but none for this client and operation.
    NotAllowed,
    /// The resource has no ACL for anybody.
    NoAcl,
}

impl<'a> Verdict<'a> {
    /// `allow_if_no_acl` is `allow.everyone.if.no.acl.found`.
    pub fn is_allowed(self, allow_if_no_acl: bool) -> bool {
        match self {
            Self::Allowed(_) => true,
            Self::Denied(_) | Self::NotAllowed => false,
            Self::NoAcl => allow_if_no_acl,
        }
    }

    /// The ACL that decided.
    pub fn acl(self) -> Option<&'a Acl> {
        match self {
            Self::Allowed(acl) | Self::Denied(acl) => Some(acl),
            Self::NotAllowed | Self::NoAcl => None,
        }
    }
}

impl Acls {
    pub fn authorize(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Verdict<'_> {
        let mut verdict = Verdict::NoAcl;
        for rules in self.covering(resource_type, name) {
            if verdict == Verdict::NoAcl {
                verdict = Verdict::NotAllowed;
            }
            let rules = rules_of_client(rules, principal, address);
            for rule in rules.filter(|rule| rule.operations.contains(operation)) {
                if !rule.allows() {
                    return Verdict::Denied(&rule.acl);
                }
                if verdict == Verdict::NotAllowed {
                    verdict = Verdict::Allowed(&rule.acl);
                }
            }
        }
        verdict
    }

    /// Like [`Acls::authorize`] for all operations at once. `None` is [`Verdict::NoAcl`].
    pub fn allowed_operations(
        &self,
        principal: &Principal,
        address: IpAddr,
        resource_type: ResourceType,
        name: &str,
    ) -> Option<Operations> {
        let mut covering = self.covering(resource_type, name).peekable();
        covering.peek()?;
        let (mut allowed, mut denied) = (Operations::NONE, Operations::NONE);
        for rule in covering.flat_map(|rules| rules_of_client(rules, principal, address)) {
            match rule.allows() {
                true => allowed = allowed | rule.operations,
                false => denied = denied | rule.operations,
            }
        }
        Some(allowed - denied)
    }

    /// Whether an ACL allows `operation` on some resource of the type. A denial cancels it only by
    /// covering its whole pattern. Visits every pattern of the type.
    pub fn allows_any(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        let is_cancelled = |allowed: &Acl| {
            let is_one_name = |acl: &Acl| {
                acl.pattern_type == PatternType::Literal && acl.resource_name != WILDCARD
            };
            // Only the wildcard covers the empty name.
            let name = match (allowed.pattern_type, &*allowed.resource_name) {
                (PatternType::Literal, WILDCARD) => "",
                (_, name) => name,
            };
            self.covering(resource_type, name)
                .flat_map(|rules| rules_of_client(rules, principal, address))
                .filter(|rule| !rule.allows() && rule.operations.contains(operation))
                .any(|denial| is_one_name(allowed) || !is_one_name(&denial.acl))
        };
        self.shapes(resource_type, usize::MAX)
            .flat_map(|(_, names)| names.values())
            .flat_map(|rules| rules_of_client(rules, principal, address))
            .filter(|rule| rule.allows() && rule.operations.contains(operation))
            .any(|rule| !is_cancelled(&rule.acl))
    }

    /// Whether an answer can depend on the client's address.
    pub fn has_host_rules(&self) -> bool {
        self.host_rules > 0
    }

    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.patterns.get(&key_of(acl));
        let rules = names.and_then(|names| names.get(&*acl.resource_name));
        rules.is_some_and(|rules| search(rules, acl).is_ok())
    }

    /// All ACLs. Those of one pattern are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let lists = self.patterns.values().flat_map(BTreeMap::values);
        lists.flat_map(|rules| rules.iter()).map(|rule| &*rule.acl)
    }

    /// The ACLs that `filter` selects. Those of one pattern are adjacent.
    pub fn matching<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Acl> {
        self.candidates(filter).filter(|acl| filter.matches(acl))
    }

    /// The ACLs that [`Acls::matching`] has to compare with `filter`.
    pub fn candidates<'a>(
        &'a self,
        filter: &'a AclFilter,
    ) -> Box<dyn Iterator<Item = &'a Acl> + 'a> {
        match (filter.resource_type, &filter.resource_name) {
            (Some(resource_type), Some(name)) => Box::new(
                self.covering(resource_type, name)
                    .flatten()
                    .map(|rule| &*rule.acl),
            ),
            _ => Box::new(self.iter()),
        }
    }

    /// The sum of [`Acls::bytes_of`] all ACLs.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// An upper bound for the size of `acl` in a metadata record or a response.
    pub fn bytes_of(acl: &Acl) -> usize {
        64 + acl.resource_name.len() + acl.principal.len() + acl.host.len()
    }

    pub fn insert(&mut self, acl: &Acl) {
        let names = self.patterns.entry(key_of(acl)).or_default();
        let rules = names.entry(Arc::from(&*acl.resource_name)).or_default();
        if let Err(at) = search(rules, acl) {
            Arc::make_mut(rules).insert(at, Rule::new(acl));
            self.host_rules += usize::from(acl.host != WILDCARD);
            self.bytes += Self::bytes_of(acl);
        }
    }

    pub fn remove(&mut self, acl: &Acl) {
        if let Some(names) = self.patterns.get_mut(&key_of(acl))
            && let Some(rules) = names.get_mut(&*acl.resource_name)
            && let Ok(at) = search(rules, acl)
        {
            Arc::make_mut(rules).remove(at);
            self.host_rules -= usize::from(acl.host != WILDCARD);
            self.bytes -= Self::bytes_of(acl);
            if rules.is_empty() {
                names.remove(&*acl.resource_name);
            }
            if names.is_empty() {
                self.patterns.remove(&key_of(acl));
            }
        }
    }

    /// The rules of each pattern that covers the resource.
    fn covering<'a>(
        &'a self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &'a [Rule]> {
        self.shapes(resource_type, name.len())
            .flat_map(move |(shape, names)| {
                let patterns = match shape {
                    PatternShape::Literal => [Some(name), (name != WILDCARD).then_some(WILDCARD)],
                    PatternShape::Prefix(length) => [name.get(..length), None],
                };
                patterns
                    .into_iter()
                    .filter_map(move |pattern| Some(names.get(pattern?)?.as_slice()))
            })
    }

    /// The literal patterns of a resource type, and its prefixes of up to `longest` bytes.
    fn shapes(
        &self,
        resource_type: ResourceType,
        longest: usize,
    ) -> impl Iterator<Item = (PatternShape, &RulesByName)> {
        let first = (resource_type, PatternShape::Literal);
        let last = (resource_type, PatternShape::Prefix(longest));
        self.patterns
            .range(first..=last)
            .map(|((_, shape), names)| (*shape, names))
    }
}

/// An ACL, prepared for comparisons.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    acl: Arc<Acl>,
    /// The parsed host.
    addresses: Option<AddressRange>,
    operations: Operations,
}

impl Rule {
    fn new(acl: &Acl) -> Self {
        let is_ignored = is_planted(Canary::PrefixedDenyIgnored)
            && (acl.pattern_type, acl.permission) == (PatternType::Prefixed, Permission::Deny);
        Self {
            acl: Arc::new(acl.clone()),
            addresses: AddressRange::parse(&acl.host),
            operations: match is_ignored {
                true => Operations::NONE,
                false => Operations::decided_by(acl),
            },
        }
    }

    fn allows(&self) -> bool {
        self.acl.permission == Permission::Allow
    }
}

fn key_of(acl: &Acl) -> (ResourceType, PatternShape) {
    let shape = match acl.pattern_type == PatternType::Prefixed {
        true => PatternShape::Prefix(acl.resource_name.len()),
        false => PatternShape::Literal,
    };
    (acl.resource_type, shape)
}

fn search(rules: &[Rule], acl: &Acl) -> Result<usize, usize> {
    rules.binary_search_by(|rule| Acl::cmp(&rule.acl, acl))
}

/// Those of one pattern's rules that apply to a client.
fn rules_of_client<'a>(
    rules: &'a [Rule],
    principal: &Principal,
    address: IpAddr,
) -> impl Iterator<Item = &'a Rule> + use<'a> {
    let of = |principal: &str| {
        let start = rules.partition_point(|rule| rule.acl.principal.as_str() < principal);
        let count = rules[start..].partition_point(|rule| rule.acl.principal == principal);
        &rules[start..start + count]
    };
    let rules = of(principal.as_str()).iter().chain(of(WILDCARD_PRINCIPAL));
    rules.filter(move |rule| {
        rule.addresses.is_some_and(|it| it.contains(address)) || rule.acl.host == WILDCARD
    })
}

#[cfg(test)]
mod tests;
