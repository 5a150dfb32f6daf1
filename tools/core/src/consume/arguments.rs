//! The command line of `corelog consume`.

use std::str::FromStr;

use clap::Args;
use regex::Regex;

use super::template::Template;
use crate::args::UsageError;
use crate::moment::{self, Moment};

const TOKENS: &str = "\
A template has the words of kcat's -f:
  %t topic     %p partition  %o offset   %k key    %s value   %h headers, as in name=value,name=value
  %T time, in milliseconds since 1970    %K, %S    bytes of key and value, -1 where there is none
  %D time, as in 2026-12-01T10:00:00.000Z    %R    as %S, as four bytes, the highest first
  %% a percent sign    \\n \\t \\r \\\\ \\xNN";

#[derive(Debug, Args)]
#[command(after_help = TOKENS)]
pub struct ConsumeArguments {
    /// The topics' names; one that begins with `^` is a regular expression, as in '^orders-', for
    /// all topics that match.
    #[arg(value_name = "TOPIC", required_unless_present = "more_topics")]
    topics: Vec<TopicArgument>,
    /// A topic, in kcat's syntax. May be repeated.
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    more_topics: Vec<TopicArgument>,
    /// Where to begin: `beginning` (the default), `end`, an offset, -N for the last N of each partition, or @ and
    /// a time, as in @2026-12-01T10:00:00Z, @-1h, or @ and milliseconds since 1970. As in kcat,
    /// another -o with e@ and a time stops each partition before its first record of that time or
    /// later.
    #[arg(short = 'o', long, value_name = "PLACE", allow_hyphen_values = true)]
    from: Vec<Place>,
    /// Start with the last COUNT records of each partition.
    #[arg(long, value_name = "COUNT")]
    last: Option<u32>,
    /// Only this partition. May be repeated [default: all].
    #[arg(short, long, value_name = "PARTITION", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Vec<i32>,
    /// Consume as a member of this group, from its committed offsets. Partitions without one start
    /// at --from, which must be `beginning` or `end`.
    #[arg(short, long, value_name = "GROUP", conflicts_with = "partition")]
    pub(crate) group: Option<String>,
    /// With `read_committed`, records of aborted transactions are left out, and a partition ends
    /// where its first open transaction begins.
    #[arg(
        long,
        value_name = "LEVEL",
        default_value = "read_uncommitted",
        value_parser = ["read_uncommitted", "read_committed"]
    )]
    pub(crate) isolation_level: String,
    /// Exit after this many records.
    #[arg(short = 'c', long, value_name = "COUNT")]
    pub(crate) max_messages: Option<u64>,
    /// Exit at the end offsets that the partitions had at startup. In a group, only this member's
    /// partitions count.
    #[arg(short, long)]
    pub(crate) exit_at_end: bool,
    /// Output template for each record, as in '%k: %s\n'. No newline is added [default: '%s\n'].
    #[arg(short = 'f', long, value_name = "TEMPLATE")]
    pub(crate) template: Option<Template>,
    /// Print each key and a tab before its value.
    #[arg(long, conflicts_with = "template")]
    pub(crate) print_key: bool,
    /// Print NULL where there is no key or no value, instead of nothing.
    #[arg(short = 'Z', long)]
    pub(crate) print_null: bool,
    /// Do not report stalls, such as a broker restart.
    #[arg(short, long)]
    pub quiet: bool,
}

impl ConsumeArguments {
    /// The topics, as they were given.
    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicArgument> {
        self.topics.iter().chain(&self.more_topics)
    }

    /// The flag that says where to begin.
    pub(super) fn start_flag(&self) -> &'static str {
        match self.last {
            Some(_) => "--last",
            None => "--from",
        }
    }

    /// Where to begin, and the time at which to stop.
    pub(super) fn span(&self) -> Result<(StartPosition, Option<Moment>), UsageError> {
        let mut start = self.last.map(|count| StartPosition::Last(count.into()));
        let mut stop = None;
        for place in &self.from {
            let is_repeated = match *place {
                Place::Start(it) => start.replace(it).is_some(),
                Place::Stop(it) => stop.replace(it).is_some(),
            };
            if is_repeated {
                let message = "give at most one start, with -o or --last, and one -o e@TIME";
                return Err(UsageError(message.to_owned()));
            }
        }
        Ok((start.unwrap_or(StartPosition::Beginning), stop))
    }
}

/// A topic, or as in kcat a pattern for several.
#[derive(Clone, Debug)]
pub(crate) enum TopicArgument {
    /// Or several, separated by commas.
    Name(String),
    Pattern(Regex),
}

impl FromStr for TopicArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.starts_with('^') {
            return Ok(Self::Name(text.to_owned()));
        }
        let pattern = Regex::new(text);
        let pattern = pattern.map_err(|error| format!("it is no regular expression: {error}"))?;
        Ok(Self::Pattern(pattern))
    }
}

/// A value of `-o`.
#[derive(Clone, Copy, Debug)]
enum Place {
    Start(StartPosition),
    Stop(Moment),
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix("e@") {
            Some(time) => moment::with_warning(time).map(Self::Stop),
            None => text.parse().map(Self::Start),
        }
    }
}

/// Where `consume` begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartPosition {
    Beginning,
    End,
    Offset(i64),
    /// This many records before the end.
    Last(i64),
    Time(Moment),
}

impl FromStr for StartPosition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "beginning" | "earliest" => return Ok(Self::Beginning),
            "end" | "latest" => return Ok(Self::End),
            _ => {}
        }
        // kcat writes s@ where a time is the start.
        let time = text.strip_prefix("s@").or_else(|| text.strip_prefix('@'));
        if let Some(time) = time {
            return moment::with_warning(time).map(Self::Time);
        }
        match text.parse::<i64>() {
            Ok(offset @ 0..) => Ok(Self::Offset(offset)),
            Ok(count @ -0xffff_ffff..) => Ok(Self::Last(-count)),
            _ => Err("expected `beginning`, `end`, an offset, -N for the last N of each partition, or @ and a time, \
                      as in @2026-12-01T10:00:00Z or @-1h; e@ and a time says where to stop"
                .to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::args::parse_command;

    fn arguments(arguments: &[&str]) -> Option<ConsumeArguments> {
        parse_command(arguments)
    }

    fn names(arguments: &ConsumeArguments) -> Vec<String> {
        let names = arguments.topics().map(|topic| match topic {
            TopicArgument::Name(name) => name.clone(),
            TopicArgument::Pattern(pattern) => format!("pattern {pattern}"),
        });
        names.collect()
    }

    #[test]
    fn places_are_read() {
        let place = |text: &str| text.parse::<StartPosition>();
        assert_eq!(place("beginning"), Ok(StartPosition::Beginning));
        assert_eq!(place("end"), Ok(StartPosition::End));
        assert_eq!(place("17"), Ok(StartPosition::Offset(17)));
        assert_eq!(place("-17"), Ok(StartPosition::Last(17)));
        let time = StartPosition::Time(Moment(1_700_000_000_000));
        assert_eq!(place("@1700000000000"), Ok(time));
        assert_eq!(place("s@1700000000000"), Ok(time));
        for wrong in ["", "@", "start", "@soon", "1.5", "e@5", "-99999999999"] {
            assert!(place(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn flags_of_kcat_mean_the_same() {
        let kcat = arguments(&[
            "-b", "a:1", "-t", "orders", "-p", "2", "-o", "-10", "-c", "5", "-e", "-q", "-f",
            "%s\\n",
        ]);
        let kcat = kcat.unwrap();
        assert_eq!(names(&kcat), ["orders"]);
        assert_eq!(kcat.partition, [2]);
        assert_eq!(kcat.span().unwrap(), (StartPosition::Last(10), None));
        assert_eq!((kcat.max_messages, kcat.exit_at_end), (Some(5), true));
        assert!(kcat.quiet);
        assert_eq!(kcat.template, Some("%s\n".parse().unwrap()));
    }

    #[test]
    fn topics_are_named_in_either_way_and_there_is_one_at_least() {
        let named = arguments(&["orders", "^pay", "-t", "audit"]).unwrap();
        assert_eq!(names(&named), ["orders", "pattern ^pay", "audit"]);
        assert!(arguments(&[]).is_none());
        assert!(arguments(&["^("]).is_none());
        assert!(arguments(&["--from", "end"]).is_none());
    }

    #[test]
    fn the_last_records_are_a_start_of_their_own() {
        let start = |words| arguments(words).unwrap().span().ok().map(|it| it.0);
        assert_eq!(start(&["t"]), Some(StartPosition::Beginning));
        assert_eq!(start(&["t", "--last", "3"]), Some(StartPosition::Last(3)));
        assert_eq!(start(&["t", "--last", "3", "--from", "end"]), None);
    }
}
