//! The cluster's client quotas, and which of them applies to a client.

use std::collections::BTreeMap;

use crate::{QuotaEntity, QuotaKey, QuotaName, QuotaValue};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas {
    values: BTreeMap<(QuotaEntity, QuotaKey), QuotaValue>,
    bytes: usize,
}

/// The quota of one client. Clients share it if they agree in the names that it is counted by.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    pub rate: f64,
    pub per_user: bool,
    pub per_client_id: bool,
}

impl Quotas {
    /// The most specific quota, in Kafka's order: the user decides before the client id, and for
    /// each a name comes before the default, and the default before an entity without that part.
    pub fn resolve(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<Quota> {
        let choices = |name| {
            [
                Some(QuotaName::new(Some(name))),
                Some(QuotaName::Default),
                None,
            ]
        };
        let mut wanted = (QuotaEntity::default(), key);
        for user in choices(user) {
            wanted.0.user = user;
            for client_id in choices(client_id) {
                wanted.0.client_id = client_id;
                if let Some(value) = self.values.get(&wanted) {
                    return Some(Quota {
                        rate: value.get(),
                        per_user: wanted.0.user.is_some(),
                        per_client_id: wanted.0.client_id.is_some(),
                    });
                }
            }
        }
        None
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The value set on exactly this entity.
    pub fn get(&self, entity: &QuotaEntity, key: QuotaKey) -> Option<QuotaValue> {
        self.values.get(&(entity.clone(), key)).copied()
    }

    /// Sorted by entity.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, QuotaKey, QuotaValue)> {
        self.values
            .iter()
            .map(|((entity, key), value)| (entity, *key, *value))
    }

    /// The sum of [`Quotas::bytes_of`] all quotas.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// An upper bound for the size of one quota of `entity` in a metadata record or a response.
    pub fn bytes_of(entity: &QuotaEntity) -> usize {
        let names = entity.parts().filter_map(|(_, name)| name.name());
        96 + names.map(str::len).sum::<usize>()
    }

    pub(crate) fn set(&mut self, entity: &QuotaEntity, key: QuotaKey, value: Option<QuotaValue>) {
        let key = (entity.clone(), key);
        if self.values.remove(&key).is_some() {
            self.bytes -= Self::bytes_of(entity);
        }
        if let Some(value) = value {
            self.values.insert(key, value);
            self.bytes += Self::bytes_of(entity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_apply_in_kafkas_order() {
        let key = QuotaKey::ProducerByteRate;
        let user = |name| QuotaEntity::default().with_user(QuotaName::new(name));
        let app = || QuotaName::new(Some("app"));
        let order = [
            user(Some("alice")).with_client_id(app()),
            user(Some("alice")).with_client_id(QuotaName::Default),
            user(Some("alice")),
            user(None).with_client_id(app()),
            user(None).with_client_id(QuotaName::Default),
            user(None),
            QuotaEntity::default().with_client_id(app()),
            QuotaEntity::default().with_client_id(QuotaName::Default),
        ];
        let mut quotas = Quotas::default();
        for (entity, rate) in order.iter().zip(1_u8..) {
            quotas.set(entity, key, Some(QuotaValue::new(rate.into())));
        }
        assert_eq!(
            quotas.resolve(key, "bob", "other").map(|it| it.rate),
            Some(5.0)
        );
        assert_eq!(
            quotas.resolve(QuotaKey::ConsumerByteRate, "alice", "app"),
            None
        );
        for (entity, rate) in order.iter().zip(1_u8..) {
            let expected = Quota {
                rate: rate.into(),
                per_user: entity.user.is_some(),
                per_client_id: entity.client_id.is_some(),
            };
            assert_eq!(quotas.resolve(key, "alice", "app"), Some(expected));
            quotas.set(entity, key, None);
        }
        assert_eq!(quotas, Quotas::default());
    }
}
