//! A condition on a JSON value: a path, and perhaps a comparison.
//!
//! What is not understood is refused, because an empty result passes for proof of absence.

use std::cmp::Ordering;

use super::json_path::{JsonPath, quoted};
use crate::json_text::{elements, string, without_byte_order_mark};

const SYNTAX: &str = "a path, then perhaps one of = != < <= > >= and a value, as in \
    items[0].price>100 or \"first name\"=Ann";
const ONE_VALUE: &str = "one value: quote it, or give each condition its own json:";
const ORDERED: &str = "a number, a date such as 2026-12-01, or a quoted text to compare with";

/// Longer ones come before their prefixes.
const OPERATORS: [(&str, Operator); 10] = [
    ("===", Operator::Equal),
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    ("!==", Operator::NotEqual),
    ("!=", Operator::NotEqual),
    ("<>", Operator::NotEqual),
    ("<=", Operator::Order(Ordering::is_le)),
    (">=", Operator::Order(Ordering::is_ge)),
    ("<", Operator::Order(Ordering::is_lt)),
    (">", Operator::Order(Ordering::is_gt)),
];

pub(super) struct JsonCondition {
    /// It must exist, even for `!=`.
    path: JsonPath,
    comparison: Option<(Operator, Operand)>,
}

#[derive(Clone, Copy)]
enum Operator {
    Equal,
    NotEqual,
    Order(fn(Ordering) -> bool),
}

struct Operand {
    text: Vec<u8>,
    /// If so, it is only compared with strings.
    is_quoted: bool,
    number: Option<Decimal>,
}

impl JsonCondition {
    /// The error says what was expected.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (path, rest) = JsonPath::parse(text.trim()).ok_or(SYNTAX)?;
        let mut comparison = None;
        if !rest.is_empty() {
            let (operator, operand) = OPERATORS
                .iter()
                .find_map(|(sign, it)| Some((*it, rest.trim_start().strip_prefix(sign)?)))
                .ok_or(SYNTAX)?;
            let operand = Operand::parse(operand.trim_start())?;
            if matches!(operator, Operator::Order(_)) && !operand.is_ordered() {
                return Err(ORDERED);
            }
            comparison = Some((operator, operand));
        }
        Ok(Self { path, comparison })
    }

    pub(super) fn matches(&self, value: &[u8]) -> bool {
        let json = match value {
            // Schema Registry's serializers begin with a zero and the schema's id.
            [0, _, _, _, _, json @ ..] => json,
            _ => without_byte_order_mark(value),
        };
        self.path.any(json.trim_ascii(), &|found| {
            let Some((operator, operand)) = &self.comparison else {
                return true;
            };
            let mut values = std::iter::once(found).chain(elements(found));
            match operator {
                Operator::Equal => values.any(|it| operand.equals(it)),
                Operator::NotEqual => !values.any(|it| operand.equals(it)),
                Operator::Order(holds) => values.filter_map(|it| operand.order_of(it)).any(holds),
            }
        })
    }
}

impl Operand {
    fn parse(text: &str) -> Result<Self, &'static str> {
        if let Some((text, "")) = quoted(text) {
            return Ok(Self {
                text,
                is_quoted: true,
                number: None,
            });
        }
        let mut later_words = text.split_whitespace().skip(1);
        if text.starts_with(['"', '\'', '=', '<', '>', '~', '!', '*'])
            || text.ends_with('*')
            || text.contains("&&")
            || text.contains("||")
            || later_words.any(|it| it.contains(['=', '<', '>']))
        {
            return Err(ONE_VALUE);
        }
        Ok(Self {
            text: text.into(),
            is_quoted: false,
            number: Decimal::parse(text.as_bytes()),
        })
    }

    fn is_ordered(&self) -> bool {
        let is_date = matches!(self.text[..], [b'1' | b'2', _, _, _, b'-', ..]);
        self.is_quoted || self.number.is_some() || is_date
    }

    fn equals(&self, found: &[u8]) -> bool {
        match string(found) {
            Some(text) => text == self.text,
            None if self.number.is_some() => Decimal::parse(found) == self.number,
            None => !self.is_quoted && found == self.text,
        }
    }

    /// Amounts and 64-bit numbers are often written as strings, so those count as numbers too.
    fn order_of(&self, found: &[u8]) -> Option<Ordering> {
        let text = string(found);
        Some(match &self.number {
            Some(number) => Decimal::parse(text.as_deref().unwrap_or(found))?.compare(number),
            None => text?.cmp(&self.text),
        })
    }
}

/// `sign` × 0.`digits` × 10^`exponent`. Unlike `f64`, it tells long ids apart.
#[derive(Default, PartialEq)]
struct Decimal {
    sign: i8,
    exponent: i64,
    /// Without zeros at either end.
    digits: String,
}

impl Decimal {
    fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |it| (-1, it));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        Some(match digits.trim_start_matches('0') {
            "" => Self::default(),
            digits => Self {
                sign,
                exponent: exponent + digits.len() as i64 - fraction.len() as i64,
                digits: digits.trim_end_matches('0').to_owned(),
            },
        })
    }

    fn compare(&self, other: &Self) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(match self.sign {
            -1 => magnitude.reverse(),
            _ => magnitude,
        })
    }
}
