//! Compares the index with a loop over all ACLs, and with Kafka's recorded answers.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use super::*;
use crate::Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use crate::ResourceType::{Group, Topic};

/// All names of one to four letters out of two, shortest first, so that prefixes overlap.
fn names() -> Vec<String> {
    let name = |number: u8| {
        format!("{number:b}")[1..]
            .replace('0', "a")
            .replace('1', "b")
    };
    (2..32).map(name).collect()
}

/// Every operation that a request can need.
fn operations() -> impl Iterator<Item = Operation> {
    Operation::ALL.iter().copied().filter(|it| *it != All)
}

fn random_acl(random: &mut StdRng, names: &[String]) -> Acl {
    let choices = *[6, 30].choose(random).unwrap();
    let name = names[..choices].choose(random).unwrap();
    let mut acl = Acl::allow(
        ["User:a", "User:ab", "User:*"].choose(random).unwrap(),
        if random.random_ratio(1, 5) {
            All
        } else {
            operations().choose(random).unwrap()
        },
        *[Topic, Topic, Topic, Group].choose(random).unwrap(),
        if random.random_ratio(1, 12) {
            WILDCARD
        } else {
            name
        },
    );
    acl.pattern_type = *PatternType::ALL.choose(random).unwrap();
    acl.permission = *Permission::ALL.choose(random).unwrap();
    acl.with_host(
        ["*", "*", "10.0.0.1", "10.0.0.2/31"]
            .choose(random)
            .unwrap(),
    )
}

/// Whether `acl` is about this client and operation.
fn applies(acl: &Acl, principal: &Principal, host: &str, operation: Operation) -> bool {
    let is_implied = matches!(
        (acl.operation, operation),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    [principal.as_str(), "User:*"].contains(&&*acl.principal)
        && [host, "*"].contains(&acl.host.trim_end_matches("/31"))
        && ([All, operation].contains(&acl.operation)
            || is_implied && acl.permission == Permission::Allow)
}

/// Asks 13 questions after each of 800 changes.
fn compare_with_model(seed: u64) -> Result<(), String> {
    let (random, names) = (&mut StdRng::seed_from_u64(seed), names());
    let (mut acls, mut model) = (Acls::default(), BTreeSet::<Acl>::new());
    for step in 0..800 {
        if model.len() > step / 20 {
            let acl = model.iter().choose(random).unwrap().clone();
            acls.remove(&acl);
            model.remove(&acl);
        } else {
            let acl = random_acl(random, &names);
            acls.insert(&acl);
            model.insert(acl);
        }
        let name = names.choose(random).unwrap();
        let user = Principal::user(["a", "ab", "b"].choose(random).unwrap());
        let host = *["10.0.0.1", "10.0.0.2"].choose(random).unwrap();
        let address = host.parse().unwrap();
        let of_topics = || model.iter().filter(|acl| acl.resource_type == Topic);
        let covering: BTreeSet<&Acl> = of_topics().filter(|acl| acl.covers(name)).collect();
        let filter = AclFilter::covering(Topic, name);
        assert_eq!(BTreeSet::from_iter(acls.matching(&filter)), covering);
        let allowed = acls.allowed_operations(&user, address, Topic, name);
        for operation in operations() {
            let says = |acl: &Acl, permission| {
                acl.permission == permission && applies(acl, &user, host, operation)
            };
            let any_says = |permission| covering.iter().any(|acl| says(acl, permission));
            let expected = (!covering.is_empty())
                .then(|| any_says(Permission::Allow) && !any_says(Permission::Deny));
            let verdict = acls.authorize(&user, address, operation, Topic, name);
            if (verdict != Verdict::NoAcl).then(|| verdict.is_allowed(false)) != expected {
                return Err(format!(
                    "{user} from {host}, {operation} {name}: {verdict:?}"
                ));
            }
            assert_eq!(allowed.map(|it| it.contains(operation)), expected);
            // No ACL has a `z`, so such a name is denied only with its whole pattern.
            let mut witnesses = of_topics()
                .filter(|acl| says(acl, Permission::Allow))
                .map(|acl| match (acl.pattern_type, &*acl.resource_name) {
                    (PatternType::Literal, WILDCARD) => "z".to_owned(),
                    (PatternType::Literal, name) => name.to_owned(),
                    (_, prefix) => format!("{prefix}z"),
                });
            let allows_any = witnesses.any(|name| {
                !of_topics().any(|acl| acl.covers(&name) && says(acl, Permission::Deny))
            });
            if acls.allows_any(&user, address, operation, Topic) != allows_any {
                return Err(format!("{user} from {host}, {operation} on any topic"));
            }
        }
    }
    model.iter().for_each(|acl| acls.remove(acl));
    assert_eq!(acls, Acls::default());
    Ok(())
}

/// Returns the number of questions. `fixtures/KafkaAnswers.java` writes the file.
fn compare_with_kafka() -> Result<usize, String> {
    let (mut acls, mut allow_if_no_acl, mut questions) = (Acls::default(), false, 0);
    let id = |word: &str| word.parse::<i8>().unwrap();
    for (line, number) in include_str!("../../fixtures/kafka_answers.txt")
        .lines()
        .zip(1..)
    {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["round", setting] => (acls, allow_if_no_acl) = (Acls::default(), setting == "true"),
            [
                "acl",
                principal,
                operation,
                kind,
                name,
                pattern,
                host,
                permission,
            ] => {
                let operation = Operation::from_id(id(operation)).unwrap();
                let kind = ResourceType::from_id(id(kind)).unwrap();
                let mut acl = Acl::allow(principal, operation, kind, name).with_host(host);
                acl.pattern_type = PatternType::from_id(id(pattern)).unwrap();
                acl.permission = Permission::from_id(id(permission)).unwrap();
                acls.insert(&acl);
            }
            ["allowed", user, host, ref answers @ ..] => {
                let (user, address) = (Principal::user(user), host.parse().unwrap());
                for (name, bits) in names().iter().zip(answers) {
                    let bits = u16::from_str_radix(bits, 16).unwrap();
                    for operation in operations() {
                        let verdict = acls.authorize(&user, address, operation, Topic, name);
                        if verdict.is_allowed(allow_if_no_acl)
                            != (bits & (1 << operation.id()) != 0)
                        {
                            return Err(format!("line {number}, {operation} {name}: {verdict:?}"));
                        }
                        questions += 1;
                    }
                }
            }
            _ => panic!("line {number}: {line}"),
        }
    }
    Ok(questions)
}

#[test]
fn the_index_answers_like_a_loop_over_all_acls() {
    for seed in seeds(10) {
        assert_eq!(compare_with_model(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_index_answers_like_kafkas_standard_authorizer() {
    assert_eq!(compare_with_kafka(), Ok(101_400));
}

#[test]
fn an_ignored_denial_of_a_prefix_is_caught() {
    let caught = Canary::PrefixedDenyIgnored.planted(|| {
        (
            compare_with_model(0).is_err(),
            compare_with_kafka().is_err(),
        )
    });
    assert_eq!(caught, (true, true));
}

#[test]
fn a_denial_holds_for_every_spelling_of_its_address() {
    for (host, address) in [
        ("0:0:0:0:0:0:0:1", "::1"),
        ("10.0.0.1", "::ffff:10.0.0.1"),
        ("::ffff:a00:1", "10.0.0.1"),
    ] {
        let (acl, mut acls) = (
            Acl::deny("User:*", All, Topic, "t").with_host(host),
            Acls::default(),
        );
        acls.insert(&acl);
        let verdict = acls.authorize(
            &Principal::anonymous(),
            address.parse().unwrap(),
            Read,
            Topic,
            "t",
        );
        assert_eq!(verdict, Verdict::Denied(&acl));
    }
}

#[test]
fn a_name_may_be_empty_the_wildcard_or_not_ascii() {
    let mut acls = Acls::default();
    acls.insert(&Acl::allow("User:a", Read, Group, WILDCARD));
    for prefix in ["a", "ä"] {
        acls.insert(&Acl::allow("User:a", Read, Group, prefix).prefixed());
    }
    for (name, expected) in [("", 1), ("*", 1), ("äb", 2), ("€", 1)] {
        assert_eq!(
            acls.matching(&AclFilter::covering(Group, name)).count(),
            expected,
            "{name}"
        );
    }
}
