//! Instances against a real broker process.

mod bad_input;
mod exactly_once;
mod harness;
mod limits;
mod logging_in;
mod out_of_range;
mod queries;
mod random;
mod restoring;
mod retention;
mod starting;
mod time;
mod warnings;
