//! Splits a JAAS configuration, with the comments, quotes and escapes of Java's `StreamTokenizer`.

use super::JaasError;

const SYMBOLS: [char; 4] = ['{', '}', ';', '='];
const QUOTES: [char; 2] = ['"', '\''];
const LINE_ENDS: [char; 2] = ['\r', '\n'];

pub(super) enum Token {
    /// A word, or what stands between quotes.
    Text(String),
    Symbol(char),
    End,
}

pub(super) struct Tokenizer<'a> {
    text: &'a str,
    rest: &'a str,
    /// The offset of the last token, or of a comment that does not end.
    start: usize,
}

impl<'a> Tokenizer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            rest: text,
            start: 0,
        }
    }

    pub(super) fn read(&mut self) -> Result<Token, JaasError> {
        self.skip_blanks_and_comments()?;
        let from = self.rest;
        let Some(first) = self.take_if(|_| true) else {
            return Ok(Token::End);
        };
        self.start = self.text.len() - from.len();
        if SYMBOLS.contains(&first) {
            return Ok(Token::Symbol(first));
        }
        if QUOTES.contains(&first) {
            let text = self.quoted(first).map(Token::Text);
            return text.ok_or_else(|| self.error("a closing quote before the end of the line"));
        }
        self.rest = self.rest.trim_start_matches(is_in_word);
        Ok(Token::Text(from[..from.len() - self.rest.len()].to_owned()))
    }

    pub(super) fn symbol(&mut self, wanted: char, expected: &'static str) -> Result<(), JaasError> {
        match self.read()? {
            Token::Symbol(found) if found == wanted => Ok(()),
            _ => Err(self.error(expected)),
        }
    }

    pub(super) fn error(&self, expected: &'static str) -> JaasError {
        let before = &self.text[..self.start];
        let line = 1 + before.matches(LINE_ENDS).count() - before.matches("\r\n").count();
        let start_of_line = before.rfind(LINE_ENDS).unwrap_or(0);
        let expected = match self.text[start_of_line..].trim_start_matches(is_blank) {
            text if text.starts_with('#') => "`//` before a comment, not `#`",
            _ => expected,
        };
        JaasError { line, expected }
    }

    fn skip_blanks_and_comments(&mut self) -> Result<(), JaasError> {
        loop {
            // A backslash here is the line continuation of a value that was written for properties.
            self.rest = self.rest.trim_start_matches(|c| is_blank(c) || c == '\\');
            if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some((_, rest)) = comment.split_once("*/") else {
                    self.start = self.text.len() - self.rest.len();
                    return Err(self.error("`*/` at the end of the comment"));
                };
                self.rest = rest;
            } else if self.rest.starts_with('/') {
                self.rest = self.rest.trim_start_matches(|c| !LINE_ENDS.contains(&c));
            } else {
                return Ok(());
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.take_if(|c| !LINE_ENDS.contains(&c))? {
                '\\' => text.push(self.escaped()?),
                c if c == quote => return Some(text),
                c => text.push(c),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.take_if(|_| true)? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let digits = std::iter::from_fn(|| self.take_if(|c| c.is_digit(8))?.to_digit(8));
                let digits = digits.take(if first <= '3' { 2 } else { 1 });
                char::from_u32(digits.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
            }
            other => other,
        })
    }

    fn take_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|&c| is_wanted(c))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }
}

fn is_blank(c: char) -> bool {
    c <= ' ' || c.is_whitespace() || c == '\u{feff}'
}

fn is_in_word(c: char) -> bool {
    !(is_blank(c) || SYMBOLS.contains(&c) || QUOTES.contains(&c) || c == '/')
}
