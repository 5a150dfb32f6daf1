//! Stores an optional durability by its name, for `#[serde(with)]`.

use corelog_protocol::Durability;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(super) fn serialize<S: Serializer>(
    durability: &Option<Durability>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    durability.map(|it| it.to_string()).serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Durability>, D::Error> {
    let name = Option::<String>::deserialize(deserializer)?;
    name.map(|it| it.parse().map_err(D::Error::custom))
        .transpose()
}
