//! The clients that an ACL's host stands for.

use std::net::IpAddr;

/// One address, or a range in CIDR notation. As in Kafka, the bits after the prefix are ignored,
/// and an IPv6 range has no IPv4 clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AddressRange {
    address: IpAddr,
    ignored_bits: u32,
}

impl AddressRange {
    pub(crate) fn parse(host: &str) -> Option<Self> {
        let Some((address, prefix)) = host.split_once('/') else {
            return Some(Self {
                address: host.parse::<IpAddr>().ok()?.to_canonical(),
                ignored_bits: 0,
            });
        };
        let address: IpAddr = address.parse().ok()?;
        // A range of mapped IPv4 addresses would match no client.
        if address != address.to_canonical() || prefix.starts_with('+') {
            return None;
        }
        let bits = if address.is_ipv4() {
            u32::BITS
        } else {
            u128::BITS
        };
        Some(Self {
            address,
            ignored_bits: bits.checked_sub(prefix.parse().ok()?)?,
        })
    }

    pub(crate) fn contains(self, client: IpAddr) -> bool {
        let difference = match (self.address, client.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        difference.unbounded_shr(self.ignored_bits) == 0
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_range_has_its_first_and_last_address_and_only_its_own_family() {
        for (range, inside, outside) in [
            ("10.0.1.0/24", "10.0.1.0", "10.0.0.255"),
            ("10.0.1.77/24", "10.0.1.255", "10.0.2.0"),
            ("10.0.0.2/31", "::ffff:10.0.0.3", "10.0.0.1"),
            ("10.0.0.2/32", "10.0.0.2", "10.0.0.3"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("2001:db8::/33", "2001:db8:7fff::1", "2001:db8:8000::"),
            ("::1/128", "::1", "::"),
            ("::/0", "ffff::", "::ffff:10.0.0.1"),
        ] {
            let parsed = AddressRange::parse(range).unwrap();
            let found = [inside, outside].map(|it| parsed.contains(it.parse().unwrap()));
            assert_eq!(found, [true, false], "{range}");
        }
    }

    #[test]
    fn a_malformed_range_is_rejected() {
        let hosts =
            "10.0.0.0/33 ::/129 10.0.0.0/ /8 10.0.0/8 ::/+8 ::/-1 ::/8/8 a/8 ::ffff:10.0.0.0/104";
        for host in hosts.split(' ') {
            assert_eq!(AddressRange::parse(host), None, "{host}");
        }
    }

    #[test]
    fn any_text_is_rejected_or_contains_its_own_address() {
        let random = &mut StdRng::seed_from_u64(0);
        let parts = [
            "10.0.0.1",
            "::",
            "ffff:",
            "/",
            "0",
            "1",
            "32",
            "4294967296",
            "é",
            "%",
        ];
        for _ in 0..20_000 {
            let count = random.random_range(0..6);
            let host: String = (0..count).map(|_| *parts.choose(random).unwrap()).collect();
            if let Some(range) = AddressRange::parse(&host) {
                let own = host.split('/').next().unwrap();
                assert!(range.contains(own.parse().unwrap()), "{host}");
            }
        }
    }
}
