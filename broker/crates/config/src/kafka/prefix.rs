//! Names of the form `listener.name.LISTENER.[MECHANISM.]KEY`.

use corelog_protocol::sasl::Mechanism;

/// How the keys begin that matter behind a prefix.
const GUARDS: [&str; 4] = [
    ".ssl.",
    ".sasl.",
    ".principal.builder.",
    ".connections.max.reauth.",
];

#[derive(Clone, Copy)]
pub(crate) struct Prefixed<'a> {
    pub(crate) listener: &'a str,
    pub(crate) mechanism: Option<Mechanism>,
    pub(crate) key: &'a str,
}

impl<'a> Prefixed<'a> {
    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let rest = name.strip_prefix("listener.name.")?;
        // In a variable, the listener `SASL_SSL` turns into `sasl.ssl`: the first dot cannot decide.
        let guard = GUARDS.iter().filter_map(|it| rest.rfind(it)).max();
        let (prefix, key) = rest.split_at(guard.or(rest.find('.'))?);
        let split = prefix.rsplit_once('.');
        let split =
            split.and_then(|(listener, mechanism)| Some((listener, mechanism.parse().ok()?)));
        Some(Self {
            listener: split.map_or(prefix, |it| it.0),
            mechanism: split.map(|it| it.1),
            key: &key[1..],
        })
    }
}

pub(crate) fn without_prefix(name: &str) -> &str {
    Prefixed::parse(name).map_or(name, |it| it.key)
}
