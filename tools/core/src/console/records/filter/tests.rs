//! What searches find, and which are refused.

use corelog_client::{Headers, Offset, Record, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::Filter;

fn search(kind: &str, text: &str, value: &str) -> Result<bool, String> {
    let mut filter = Filter::default();
    filter.add(kind, text)?;
    Ok(filter.matches(&Record {
        offset: Offset::ZERO,
        timestamp: Timestamp::NONE,
        key: Some(b"customer-17"),
        value: Some(value.as_bytes()),
        headers: Headers::default(),
    }))
}

#[test]
fn conditions_match_exactly_what_they_name() {
    let value = r#" { "note": "ÄRGER, \"id\": 5}", "id" : 123456789012345678901234567890,
            "lines": [{"n": 1}, {"n": null, "city": "K\u00f6ln"}], "none": [] }"#;
    for (kind, text, matches) in [
        ("text", "ärger", true),
        ("text", "CUSTOMER", true),
        ("text", ".*", false),
        ("key", "customer-17", true),
        ("key", "customer-1", false),
        ("json", "id = 123456789012345678901234567890", true),
        ("json", "id=123456789012345678901234567891", false),
        ("json", "id=5", false),
        ("json", "lines.0.n=1", true),
        ("json", "lines.0.n=\"1\"", false),
        ("json", "lines.1.n=null", true),
        ("json", "lines.1.city=Köln", true),
        ("json", "lines.1.city=\"Köln\"", true),
        ("json", "lines.1", true),
        ("json", "lines.2", false),
        ("json", "lines.0.city", false),
        ("json", "none.0", false),
    ] {
        assert_eq!(search(kind, text, value), Ok(matches), "{kind} {text}");
    }
}

const ORDER: &str = r#"{"name":"M\u00fcller \ud83d\ude00","amount":250.0,"net":"99.50","$id":-3,
    "items":[{"sku":"a1"},{"sku":"b\/2"}],"a.b c":true,"tags":["x","y"],"at":"2026-12-01T10:00Z",
    "inner":"{\"city\":\"K\\u00f6ln\"}"}"#;

#[test]
fn text_is_found_behind_escapes() {
    for text in ["MÜLLER 😀", r"M\u00fc", "b/2", r#""name":"Müller"#, "Köln"] {
        assert_eq!(search("text", text, ORDER), Ok(true), "{text}");
    }
    assert_eq!(search("text", "Möller", ORDER), Ok(false));
}

#[test]
fn comparisons_and_paths_work_with_and_without_their_prefix() {
    let hits = "amount>100;amount != 0;amount==250;$.amount<=2.5e2;.amount>=250;net<100;$id<-2;\
        items[0];items[0].sku=a1;items[*].sku='b/2';.items[].sku=a1;items.sku=b/2;tags=y;\
        ['a.b c']=true;\"a.b c\"!=false;at>2026-11-30;name>\"A\";name=Müller 😀";
    let misses = "amount>250;amount!=250;amount=\"250.0\";net>100;items[2];items[1].sku=a1;\
        tags!=y;missing!=1;name>1;at<2026-12-01";
    for value in ["", "\u{feff}", "\0\0\0\0\""].map(|prefix| [prefix, ORDER].concat()) {
        for (texts, expected) in [(hits, true), (misses, false)] {
            for text in texts.split(';') {
                assert_eq!(search("json", text, &value), Ok(expected), "{text}");
                assert_eq!(search("text", text, &value), Ok(expected), "{text}");
            }
        }
    }
}

#[test]
fn names_with_spaces_and_colons_need_no_quotes() {
    let value = r#"{"first name":"Ann","a:b":1,"c":{"net (EUR)":2}}"#;
    for text in ["first name=Ann", "a:b=1", "c.net (EUR) = 2", "a:b!=2"] {
        assert_eq!(search("json", text, value), Ok(true), "{text}");
    }
    assert_eq!(search("json", "first name=Bob", value), Ok(false));
}

#[test]
fn what_is_not_understood_is_refused() {
    let texts = ";=1;a>;a=>1;a=~x;a~x;a gt 1;a:1;a>1,000;a=1 and b=2;a=1&&b=2;a=x*;a=\"x;a[;a[-1];\
        a[0:2];$..a;a.;a[?(@.b>1)];a.length()";
    for text in texts.split(';').chain([".a".repeat(33).as_str()]) {
        assert!(search("json", text, "").is_err(), "{text}");
    }
    assert!(search("json", &".a".repeat(32), "").is_ok());
    assert!(search("header", "a!=1", "").is_err());
}

#[test]
fn a_text_that_fails_as_a_condition_gets_a_warning() {
    for (texts, warnings) in [
        ("a>1,000;a=>1;a=1 and b=2;a[-1]", 1),
        ("a>1;a[0];Not paid.", 0),
    ] {
        for text in texts.split(';') {
            let mut filter = Filter::default();
            assert_eq!(filter.add("text", text), Ok(()));
            assert_eq!(filter.warnings.len(), warnings, "{text}");
        }
    }
}

fn fragments() -> impl Strategy<Value = String> {
    let all = r#"a items 0 9e9 . . $ [ ] * " " ' \ \u d83d = ! < > - ü { } : , {"a": [0]"#;
    let fragment = prop::sample::select(Vec::from_iter(all.split(' ').chain([" ", "\0"])));
    prop::collection::vec(fragment, 0..10).prop_map(|it| it.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_search_panics_and_every_text_finds_itself(text in fragments(), value in fragments()) {
        let is_valid = search("json", &text, ORDER).is_ok();
        prop_assert_eq!(search("json", &text, &value).is_ok(), is_valid);
        let escaped: String = text.encode_utf16().map(|it| format!("\\u{it:04x}")).collect();
        prop_assert_eq!(search("text", &text, &format!("{value} \"{escaped}\"")), Ok(true));
    }

    #[test]
    fn any_member_is_found_in_quotes(name in fragments(), value in fragments()) {
        let text = format!("[{}]={}", json!(name), json!(value));
        prop_assert_eq!(search("json", &text, &json!({ name: value }).to_string()), Ok(true));
    }

    #[test]
    fn numbers_compare_by_value(a in -120..120, b in -120..120, scale in 0..4) {
        let (a, b) = (f64::from(a) / 10_f64.powi(scale), f64::from(b) / 10.0);
        for (sign, expected) in [("<", a < b), (">=", a >= b), ("=", a.total_cmp(&b).is_eq())] {
            let found = search("json", &format!("[0]{sign}{b:e}"), &format!("[{a:.4}]"));
            prop_assert_eq!(found, Ok(expected));
        }
    }
}
