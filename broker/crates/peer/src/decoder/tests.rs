//! Compares the decoder with that of rmp-serde, which brokers of other versions use.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Debug;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::decode;
use super::samples::{Known, Value, small_values, with_length};
use super::tokens::Tokens;

fn by_rmp_serde<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(64);
    T::deserialize(&mut reader).ok()
}

#[track_caller]
fn by_both<T: DeserializeOwned + Debug>(bytes: &[u8]) -> Option<T> {
    let ours = decode::<T>(bytes);
    // rmp-serde reads the fields of some types by their indexes, which it never writes.
    if (ours.as_ref()).is_err_and(|error| error.to_string().ends_with("a field's name")) {
        return None;
    }
    let (ours, theirs) = (ours.ok(), by_rmp_serde::<T>(bytes));
    // As text, because NaN differs from itself.
    assert_eq!(format!("{ours:?}"), format!("{theirs:?}"), "{bytes:x?}");
    ours
}

fn after_unknown_field(value: &[u8]) -> Option<Known> {
    by_both(&[b"\x82\xa3new", value, b"\xa2id\x07"].concat())
}

#[test]
fn every_kind_of_value_is_read_or_skipped_in_every_width() {
    let lengths = [0, 15, 16, 31, 32, 255, 256, 1 << 16];
    for value in small_values().chain(lengths.into_iter().flat_map(with_length)) {
        for bytes in [rmp_serde::to_vec_named(&value), rmp_serde::to_vec(&value)] {
            let bytes = bytes.unwrap();
            assert_eq!(decode::<Value>(&bytes).unwrap(), value);
            assert_eq!(after_unknown_field(&bytes), Some(Known { id: 7 }));
        }
    }
}

#[test]
fn an_unknown_field_may_have_any_marker_but_the_reserved_one() {
    for marker in 0..=u8::MAX {
        let mut is_skipped = false;
        for length in 0..40 {
            for filler in [0, 1] {
                let value = [vec![marker], vec![filler; length]].concat();
                is_skipped |= after_unknown_field(&value) == Some(Known { id: 7 });
            }
        }
        assert_eq!(is_skipped, marker != 0xc1, "{marker:x}");
    }
}

#[test]
fn a_cut_or_changed_message_is_refused_or_read_as_by_rmp_serde() {
    for value in small_values() {
        let bytes = rmp_serde::to_vec_named(&value).unwrap();
        for at in 0..bytes.len() {
            assert_eq!(by_both::<Value>(&bytes[..at]), None);
            let mut changed = bytes.clone();
            for byte in 0..=u8::MAX {
                changed[at] = byte;
                // rmp-serde also reads a binary as an array.
                if !(0xc4..=0xc6).contains(&byte) || decode::<Value>(&changed).is_ok() {
                    by_both::<Value>(&changed);
                }
            }
        }
    }
}

#[test]
fn sixty_four_levels_of_nesting_are_refused() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Nested(Vec<Nested>);

    let nested = |head: &[u8], levels: usize| [head.repeat(levels - 1), vec![0x90]].concat();
    for levels in [63, 64, 100_000] {
        assert_eq!(
            by_both::<Nested>(&nested(b"\x91", levels)).is_some(),
            levels < 64
        );
        for head in [&b"\x91"[..], b"\x81\x00"] {
            assert_eq!(
                after_unknown_field(&nested(head, levels - 1)).is_some(),
                levels < 64
            );
        }
    }
}

#[test]
fn a_length_beyond_the_message_is_refused() {
    for marker in [0xc6, 0xc9, 0xdb, 0xdd, 0xdf] {
        let bytes = [marker, 0xff, 0xff, 0xff, 0xff];
        // Reserving this list would take 32 TiB, and abort the test.
        assert!(decode::<Vec<[[u64; 32]; 32]>>(&bytes).is_err());
        assert!(decode::<Bytes>(&bytes).is_err());
        assert_eq!(after_unknown_field(&bytes), None);
    }
}

/// serde would reserve up to 1 MiB at each level of nesting.
#[test]
fn no_visitor_is_told_of_more_elements_than_there_are_bytes() {
    assert_eq!(Tokens::new(b"\x92\0\0").enter_array().unwrap(), 2);
    assert!(Tokens::new(b"\x93\0\0").enter_array().is_err());
    assert!(Tokens::new(b"\xde\xff\xff").enter_map().is_err());
}

#[test]
fn forms_that_rmp_serde_refuses_are_refused() {
    assert!(by_both::<Value>(b"\x81\x01\x90").is_some());
    assert_eq!(by_both::<Value>(b"\x81\x01\xdd\0\0\0\0"), None);
    assert_eq!(
        by_both::<std::time::Duration>(b"\x82\x00\x01\xa5nanos\x02"),
        None
    );
}
