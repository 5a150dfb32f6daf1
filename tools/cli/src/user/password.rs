//! Reads a new password. It is never an argument, which other users of the machine could see.

use std::io::{self, BufRead, IsTerminal};

use anyhow::{Context, ensure};

const PASSWORD_BYTES_MAX: usize = 1024;

/// Asks twice at a terminal. Otherwise reads the first line of stdin.
pub(super) async fn read() -> anyhow::Result<String> {
    let reading = tokio::task::spawn_blocking(|| match io::stdin().is_terminal() {
        true => ask(),
        false => first_line(io::stdin().lock()),
    });
    reading.await?
}

fn ask() -> anyhow::Result<String> {
    let prompt = |text| rpassword::prompt_password(text).context("cannot read the password");
    let password = checked(&prompt("New password: ")?)?;
    let is_confirmed = prompt("Repeat it: ")? == password;
    ensure!(
        is_confirmed,
        "the two passwords differ: nothing was changed"
    );
    Ok(password)
}

fn first_line(input: impl BufRead) -> anyhow::Result<String> {
    let line = input.take(2 * PASSWORD_BYTES_MAX as u64).lines().next();
    let line = line
        .transpose()
        .context("cannot read the password from stdin")?;
    // An editor's byte-order mark would become part of a password that nobody can type.
    checked(line.unwrap_or_default().trim_start_matches('\u{feff}'))
}

fn checked(password: &str) -> anyhow::Result<String> {
    ensure!(
        !password.is_empty(),
        "the password is empty: type one at a terminal, or write it to stdin"
    );
    ensure!(
        password.len() <= PASSWORD_BYTES_MAX,
        "a password has at most {PASSWORD_BYTES_MAX} bytes"
    );
    ensure!(
        !password.contains(char::is_control),
        "a password cannot contain control characters"
    );
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_line_end_and_a_byte_order_mark_are_removed() {
        for input in [
            " pä ss ",
            "\u{feff} pä ss ",
            " pä ss \n",
            " pä ss \r\nmore\n",
        ] {
            assert_eq!(
                first_line(input.as_bytes()).ok().as_deref(),
                Some(" pä ss ")
            );
        }
    }

    #[test]
    fn empty_binary_and_endless_input_is_rejected() {
        for input in [&b""[..], b"\n", b"a\0b", b"\xff"] {
            assert!(first_line(input).is_err(), "{input:?}");
        }
        assert!(first_line(io::BufReader::new(io::repeat(b'x'))).is_err());
    }
}
