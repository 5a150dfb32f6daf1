//! Sums of traffic by client, in bounded memory.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelog_collections::DynSort;
use corelog_protocol::native::ClientTraffic;

/// A request costs a shard about as much as this many bytes do.
const BYTES_PER_REQUEST: f64 = 16.0 * 1024.0;

/// One measure for clients that send many bytes and clients that send many requests.
pub fn load(bytes: f64, requests: f64) -> f64 {
    bytes + BYTES_PER_REQUEST * requests
}

/// Keeps the busiest clients by name. It sums the others by user and address, so that an
/// application which makes up client ids is still found. No traffic is dropped.
pub struct ClientTable {
    rows: BTreeMap<Names, Usage>,
    limit: usize,
}

/// `None` stands for several.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Names {
    user: Option<String>,
    address: Option<String>,
    software: Option<String>,
    client_id: Option<String>,
}

macro_rules! usage {
    ($($field:ident),+) => {
        /// The counters of [`ClientTraffic`].
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Usage {
            $(pub $field: u64,)+
        }

        impl Usage {
            /// `scale` converts each counter.
            pub fn of(client: &ClientTraffic, scale: impl Fn(u64) -> u64) -> Self {
                Self { $($field: scale(client.$field),)+ }
            }

            fn add(&mut self, more: Self) {
                $(self.$field = self.$field.saturating_add(more.$field);)+
            }

            fn write_to(self, client: &mut ClientTraffic) {
                $(client.$field = self.$field;)+
            }
        }
    };
}

usage!(
    requests,
    produce_bytes,
    produce_batches,
    fetch_bytes,
    errors,
    throttled_us
);

impl Usage {
    /// In millionths. A client can stand out by its load, its errors or its throttling.
    fn share_of(&self, total: &Self) -> u64 {
        let share = |part: f64, whole: f64| (part / whole.max(1.0)).min(1.0);
        let load_of = |it: &Self| {
            load(
                it.produce_bytes as f64 + it.fetch_bytes as f64,
                it.requests as f64,
            )
        };
        let sum = share(load_of(self), load_of(total))
            + share(self.errors as f64, total.requests as f64)
            + share(self.throttled_us as f64, total.throttled_us as f64);
        (sum * 1e6) as u64
    }
}

impl ClientTable {
    pub fn new(limit: usize) -> Self {
        let rows = BTreeMap::new();
        Self { rows, limit }
    }

    /// Uses only the names of `client`.
    pub fn add(&mut self, client: ClientTraffic, usage: Usage) {
        let names = Names {
            user: client.user,
            address: client.address,
            software: client.software,
            client_id: client.client_id,
        };
        self.rows.entry(names).or_default().add(usage);
        if self.rows.len() > 4 * self.limit {
            self.shrink();
        }
    }

    fn total(&self) -> Usage {
        let mut total = Usage::default();
        self.rows.values().for_each(|it| total.add(*it));
        total
    }

    /// At most `limit` rows, the busiest first, and then any sum of the rest.
    pub fn into_busiest(mut self, limit: usize) -> Vec<ClientTraffic> {
        self.limit = limit;
        self.shrink();
        let rows = self.take_sorted().into_iter().map(|(names, usage)| {
            let mut client = ClientTraffic::default();
            (client.user, client.address) = (names.user, names.address);
            (client.software, client.client_id) = (names.software, names.client_id);
            usage.write_to(&mut client);
            client
        });
        rows.collect()
    }

    fn shrink(&mut self) {
        self.merge_quietest(|names| Names {
            client_id: None,
            ..names
        });
        self.merge_quietest(|_| Names::default());
    }

    fn merge_quietest(&mut self, merge: fn(Names) -> Names) {
        for (place, (names, usage)) in self.take_sorted().into_iter().enumerate() {
            let names = match place < self.limit {
                true => names,
                false => merge(names),
            };
            self.rows.entry(names).or_default().add(usage);
        }
    }

    fn take_sorted(&mut self) -> Vec<(Names, Usage)> {
        let total = self.total();
        let mut rows = Vec::from_iter(std::mem::take(&mut self.rows));
        rows.dyn_sort_by_key(|(names, it)| (names.user.is_none(), Reverse(it.share_of(&total))));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(table: &mut ClientTable, address: &str, client_id: &str, usage: Usage) {
        let mut client = ClientTraffic::default();
        (client.user, client.address) = (Some("alice".to_owned()), Some(address.to_owned()));
        client.client_id = Some(client_id.to_owned());
        table.add(client, usage);
    }

    fn requests(requests: u64) -> Usage {
        Usage {
            requests,
            ..Usage::default()
        }
    }

    #[test]
    fn made_up_names_take_bounded_memory_and_hide_neither_their_source_nor_other_clients() {
        let mut table = ClientTable::new(4);
        let throttled = Usage {
            throttled_us: 1,
            ..Usage::default()
        };
        add(&mut table, "b", "throttled", throttled);
        for number in 0..20_000 {
            add(&mut table, "a", &number.to_string(), requests(3));
            add(&mut table, &number.to_string(), "scattered", requests(1));
            assert!(table.rows.len() <= 16);
        }
        add(&mut table, "c", "last", requests(5000));
        let rows = table.into_busiest(4);
        let names = |at: usize| (rows[at].address.as_deref(), rows[at].client_id.as_deref());
        assert_eq!(names(0), (Some("b"), Some("throttled")));
        assert_eq!(names(1), (Some("a"), None));
        assert_eq!(names(2), (Some("c"), Some("last")));
        assert_eq!((rows.len(), names(4)), (5, (None, None)));
        assert!(rows[1].requests >= 59_990);
        assert_eq!(rows.iter().map(|it| it.requests).sum::<u64>(), 85_000);
    }
}
