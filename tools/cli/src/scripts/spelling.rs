//! The spellings of flags that jopt-simple, the parser of most of Kafka's scripts, takes and clap
//! does not. Kafka turns its abbreviations off.

use std::ffi::OsString;

use clap::Command;

/// Rewrites `words` for the built `command`. A long flag may have one dash, and takes the next word
/// as its value even if that looks like a flag. A switch may be repeated, and takes the value `true`.
pub(super) fn for_clap(
    command: &Command,
    mut words: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let mut respelled = Vec::new();
    while let Some(word) = words.next() {
        let Some(dashed) = word.to_str().and_then(|it| it.strip_prefix('-')) else {
            respelled.push(word);
            continue;
        };
        let flag = dashed.strip_prefix('-').unwrap_or(dashed);
        let (name, value) = flag
            .split_once('=')
            .map_or((flag, None), |it| (it.0, Some(it.1)));
        let mut all = command.get_arguments();
        let Some(known) = all.find(|it| {
            it.get_long() == Some(name) || it.get_all_aliases().is_some_and(|it| it.contains(&name))
        }) else {
            let mut shorts = command.get_arguments().filter_map(clap::Arg::get_short);
            let is_end = dashed == "-";
            // With two dashes, an unknown flag is refused by its name, and not by its first letter.
            let is_long = name.len() > 1 && !shorts.any(|it| name.starts_with(it));
            respelled.push(if is_long {
                format!("--{flag}").into()
            } else {
                word
            });
            if is_end {
                respelled.extend(words.by_ref());
            }
            continue;
        };
        let mut long = OsString::from(format!("--{name}"));
        let count = known.get_num_args().unwrap_or_default();
        if count.takes_values() {
            let next = || (count.min_values() > 0).then(|| words.next())?;
            if let Some(value) = value.map(OsString::from).or_else(next) {
                long.extend(["=".into(), value]);
            }
            respelled.push(long);
            continue;
        }
        // Kafka ignores any value, so that `--execute=false` executes. clap refuses it.
        if let Some(value) = value.filter(|it| *it != "true") {
            long.extend(["=".into(), OsString::from(value)]);
        }
        if !respelled.contains(&long) {
            respelled.push(long);
        }
    }
    respelled
}
