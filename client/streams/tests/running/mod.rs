//! Instances against a real broker process.

mod awaiting;
mod bad_input;
mod exactly_once;
mod harness;
mod limits;
mod logging_in;
mod out_of_range;
mod partitioners;
mod queries;
mod restoring;
mod retention;
mod starting;
mod time;
mod warnings;
