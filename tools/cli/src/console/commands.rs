//! The commands that the page offers to copy. Clients choose the names in them, so a name must never
//! become shell syntax or an option.

use crate::args::Global;
use crate::shell::{is_quotable, quoted};

#[derive(Default)]
pub(super) struct Commands {
    /// The console's own connection options. Without them a command might change another cluster.
    connection: Vec<String>,
}

impl Commands {
    pub(super) fn new(global: &Global) -> Self {
        let mut connection = global.connection.words();
        for setting in &global.client_settings {
            connection.extend(["-X".into(), format!("{}={}", setting.name, setting.value)]);
        }
        Self { connection }
    }

    /// `corelog COMMAND NAME OPTIONS`, or `None` if a word cannot be quoted for every shell.
    pub(super) fn line(
        &self,
        command: &str,
        name: Option<&str>,
        options: &[&str],
    ) -> Option<String> {
        let mut words = options.to_vec();
        words.extend(self.connection.iter().map(String::as_str));
        match name {
            Some(name) if name.starts_with('-') => words.extend(["--", name]),
            Some(name) => words.insert(0, name),
            None => {}
        }
        words
            .into_iter()
            .try_fold(format!("corelog {command}"), |line, word| {
                is_quotable(word).then(|| format!("{line} {}", quoted(word)))
            })
    }

    /// Like [`line`](Self::line), with `--topic`.
    pub(super) fn line_for_topic(
        &self,
        command: &str,
        name: Option<&str>,
        topic: &str,
        options: &[&str],
    ) -> Option<String> {
        let joined = format!("--topic={topic}");
        let topic: &[&str] = match topic.starts_with('-') {
            true => &[&joined],
            false => &["--topic", topic],
        };
        self.line(command, name, &[topic, options].concat())
    }

    pub(super) fn abort_transaction(&self, id: &str) -> Option<String> {
        self.line("transaction abort", Some(id), &[])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_never_becomes_shell_syntax_or_an_option() {
        let connection = vec!["-b".to_owned(), "a:1".to_owned()];
        let commands = Commands { connection };
        for (id, words) in [
            ("billing-1", Some("billing-1 -b a:1")),
            ("$(id); b", Some("'$(id); b' -b a:1")),
            ("", Some("'' -b a:1")),
            ("--help", Some("-b a:1 -- --help")),
            ("it's", None),
            ("a\\", None),
            ("a\nb", None),
        ] {
            let expected = words.map(|it| format!("corelog transaction abort {it}"));
            assert_eq!(commands.abort_transaction(id), expected);
        }
    }
}
