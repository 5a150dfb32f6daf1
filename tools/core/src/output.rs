//! Printing results and errors, all through [`TextWriter`].

mod background_stdout;
mod text_writer;

use std::io::{self, ErrorKind, StderrLock, StdoutLock};
use std::process::ExitCode;

use corelog_client::{AdminError, ConnectError, ConnectionError, RequestError};
use serde::Serialize;

pub(crate) use self::background_stdout::BackgroundStdout;
pub use self::text_writer::TextWriter;
use crate::args::{Format, UsageError};

pub fn stdout() -> TextWriter<StdoutLock<'static>> {
    TextWriter::new(io::stdout().lock())
}

pub fn stderr() -> TextWriter<StderrLock<'static>> {
    TextWriter::new(io::stderr().lock())
}

/// Prints one result: a JSON document, or what `text` writes.
pub fn print<T: Serialize>(
    format: Format,
    result: &T,
    text: impl FnOnce(&mut TextWriter) -> io::Result<()>,
) -> anyhow::Result<()> {
    let mut out = stdout();
    match format {
        Format::Text => text(&mut out)?,
        Format::Json => out.json(&serde_json::to_string_pretty(result)?)?,
    }
    out.flush()?;
    Ok(())
}

/// Prints a line for each result. The JSON is an array only if several were `requested`.
pub fn print_each<T: Serialize>(
    format: Format,
    requested: usize,
    results: &[T],
    line: impl Fn(&T) -> String,
) -> anyhow::Result<()> {
    let text = |out: &mut TextWriter| {
        results
            .iter()
            .try_for_each(|it| writeln!(out, "{}", line(it)))
    };
    match (requested, results) {
        (1, []) => Ok(()),
        (1, [result]) => print(format, result, text),
        _ => print(format, &results, text),
    }
}

/// Prints an error with its causes to stderr.
pub fn print_error(format: Format, error: &anyhow::Error) {
    let mut text = chain(error);
    if found_no_broker(error) {
        text.push_str("; choose brokers with `-b HOST:PORT` or the variable CORELOG_BROKERS");
    } else if let Some(ConnectionError::Authentication { .. }) = bootstrap_error(error) {
        text.push_str("; credentials come from `--client-config FILE` or CORELOG_CLIENT_CONFIG");
    }
    match format {
        // It may quote several lines of the operator's own file.
        Format::Text if error.is::<UsageError>() => {
            format!("corelog: {text}").lines().for_each(print_stderr);
        }
        Format::Text => print_stderr(format_args!("corelog: {text}")),
        Format::Json => {
            let _ = stderr().json(&serde_json::json!({ "error": text }).to_string());
        }
    }
}

/// Writes a line to stderr, ignoring write errors.
pub fn print_stderr(line: impl std::fmt::Display) {
    let _ = writeln!(stderr(), "{line}");
}

/// Returns `code` even after a broken pipe, so that a closed stdout does not hide a failure.
pub fn finish(printed: anyhow::Result<()>, code: ExitCode) -> anyhow::Result<ExitCode> {
    match printed {
        Err(error) if !is_broken_pipe(&error) => Err(error),
        _ => Ok(code),
    }
}

/// Joins an error and its causes, skipping those already in the message.
pub fn chain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

/// Whether no broker responded at the bootstrap addresses. If one did, its error has the remedy.
fn found_no_broker(error: &anyhow::Error) -> bool {
    bootstrap_error(error).is_some_and(|last| {
        !matches!(
            last,
            ConnectionError::Refused { .. }
                | ConnectionError::KafkaPort { .. }
                | ConnectionError::Tls { .. }
                | ConnectionError::Authentication { .. }
                | ConnectionError::NoToken { .. }
        )
    })
}

fn bootstrap_error(error: &anyhow::Error) -> Option<&ConnectionError> {
    match error.downcast_ref::<ConnectError>()? {
        ConnectError::Unreachable {
            last: RequestError::Connection(last),
            ..
        } => Some(last),
        _ => None,
    }
}

/// Separates successes from failures.
pub fn split<T>(
    results: impl IntoIterator<Item = Result<T, AdminError>>,
) -> (Vec<T>, Vec<AdminError>) {
    let mut done = Vec::new();
    let mut failures = Vec::new();
    for result in results {
        match result {
            Ok(result) => done.push(result),
            Err(error) => failures.push(error),
        }
    }
    (done, failures)
}

/// Whether stdout was closed, as in `corelog consume t | head`.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause
            .downcast_ref::<io::Error>()
            .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
            || cause
                .downcast_ref::<serde_json::Error>()
                .is_some_and(|error| error.io_error_kind() == Some(ErrorKind::BrokenPipe))
    })
}
