//! The fuzz targets, as one libFuzzer program. `README.md` describes them, and `run` starts them.
#![no_main]

mod checkpoint;
#[allow(dead_code, reason = "only the peak is read")]
#[path = "../../../protocol/tests/counting_allocator/mod.rs"]
mod counting_allocator;
mod fixture;
mod index;
mod journal;
mod kafka_request;
mod large_produce;
mod message_pack;
mod native_request;
mod record_batch;
mod tiered_object;
mod tiered_text;

use std::sync::LazyLock;
use std::{env, fs, path::Path};

use fixture::Fixture;

// What the broker's source files that are compiled here import from their own crates.
extern crate self as corelog_log;
extern crate self as corelog_metadata;
use large_produce::{AppendReservation, MetadataImage};

struct Target {
    /// Panics if the input shows a bug.
    check: fn(&[u8]),
    seeds: fn(&[Fixture]) -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident)*) => {
        static TARGET: LazyLock<Target> = LazyLock::new(|| {
            match env::var("CORELOG_FUZZ_TARGET").as_deref() {
                $(Ok(stringify!($name)) => Target { check: $name::check, seeds: $name::seeds },)*
                _ => panic!("set CORELOG_FUZZ_TARGET to one of: {}", stringify!($($name)*)),
            }
        });
    };
}

targets! {
    kafka_request native_request record_batch message_pack journal checkpoint index
    tiered_object tiered_text
}

/// No input of a few kilobytes justifies more. The process's limit misses memory that is never touched.
const MAX_HEAP_BYTES: usize = 16 << 20;

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    let ((), taken) = counting_allocator::measure(|| (TARGET.check)(input));
    assert!(taken.peak_bytes <= MAX_HEAP_BYTES, "{taken:?}");
});

/// Turns the files below `CORELOG_FUZZ_FIXTURES` into inputs in the folder `seeds`.
fn write_seeds() {
    let Some(folder) = env::var_os("CORELOG_FUZZ_FIXTURES") else {
        return;
    };
    let fixtures = Fixture::all_below(Path::new(&folder)).expect("the fixtures are readable");
    let seeds = (TARGET.seeds)(&fixtures);
    assert!(!seeds.is_empty(), "no fixture suits this target");
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(format!("seeds/{number}"), seed).expect("the folder is writable");
    }
}

/// Overwrites the field at `position`, if `bytes` is long enough to have it.
fn set_field(bytes: &mut [u8], position: usize, value: [u8; 4]) {
    if let Some(field) = bytes.get_mut(position..position + 4) {
        field.copy_from_slice(&value);
    }
}

/// Reads the field at `position`, or zeros if `bytes` is too short.
fn field<const N: usize>(bytes: &[u8], position: usize) -> [u8; N] {
    let found = bytes.get(position..).and_then(<[u8]>::first_chunk);
    found.copied().unwrap_or([0; N])
}

/// A copy in which the field at `position` is the CRC-32C of all that follows it.
fn with_crc(input: &[u8], position: usize, encode: fn(u32) -> [u8; 4]) -> Vec<u8> {
    let crc = crc32c::crc32c(input.get(position + 4..).unwrap_or_default());
    let mut bytes = input.to_vec();
    set_field(&mut bytes, position, encode(crc));
    bytes
}
