#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const FILE: &str = r#"// Bob's user has left.
KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED
    user_alice = "old" user_alice="a;b}//c/*d'"
    /* user_bob="gone"
    */ "user_c@example.com"='\"\\\t\101\477\é' // user_dave="gone"
    user_eve=un-quoted.1;
    com.example.Other optional;
};
Client{};
"#;

#[test]
fn comments_quotes_and_escapes_are_javas_with_any_line_end() {
    for line_end in ["\n", "\r\n", "\r"] {
        let contexts = parse_file(&format!("\u{feff}{}", FILE.replace('\n', line_end))).unwrap();
        let names = Vec::from_iter(contexts.iter().map(|it| &it.name));
        assert_eq!(names, ["KafkaServer", "Client"]);
        let modules = &contexts[0].modules;
        assert_eq!(modules[0].mechanisms(), [Mechanism::Plain]);
        assert_eq!(modules[1].mechanisms(), []);
        assert_eq!(
            Vec::from_iter(modules[0].options()),
            [
                ("user_alice", "a;b}//c/*d'"),
                ("user_c@example.com", "\"\\\tA'7é"),
                ("user_eve", "un-quoted.1"),
            ]
        );
        assert!(!format!("{contexts:?}").contains("un-quoted"));
    }
}

#[test]
fn an_error_has_its_line_and_cause_and_no_password() {
    for (options, expected) in [
        ("a=\"hunter2\r\n;};", "line 2: expected a closing quote"),
        ("a=\"hunter2\"\r\n};", "line 3: expected `;` after the last"),
        ("a='x';\r\nb='hunter2';};", "line 3: expected `;` only"),
        ("a=my hunter2;};", "line 2: expected an option"),
        ("# a='hunter2';};", "line 2: expected `//`"),
        ("a=;};", "line 2: expected a value"),
        ("/* a='hunter2'\r\n;};", "line 2: expected `*/`"),
        (";}\r\n", "line 2: expected `;` after `}`"),
        (";};\r\nA {};", "line 3: expected a name that no earlier"),
    ] {
        let error = parse_file(&format!("A {{ B required\r\n{options}")).unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
    assert!(parse_modules(" // nothing").is_err());
}

#[test]
fn a_file_that_is_cut_anywhere_never_gives_part_of_a_section() {
    let whole = parse_file(FILE).unwrap();
    for (end, _) in FILE.char_indices() {
        assert!(whole.starts_with(&parse_file(&FILE[..end]).unwrap_or_default()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_password_can_be_quoted(password in r#"(?s)(.|[\\"'/*;\r\n07]){0,12}"#) {
        let escaped = password.replace('\\', r"\\").replace('"', "\\\"");
        let escaped = escaped.replace('\n', r"\n").replace('\r', r"\r");
        let modules = parse_modules(&format!("A required \\\n password=\"{escaped}\";")).unwrap();
        prop_assert_eq!(modules[0].option("password"), Some(&*password));
    }

    #[test]
    fn no_insertion_causes_a_panic(noise in r#"[{};="'/*\\\r\n 37aé\x00]{1,8}"#) {
        for (at, _) in FILE.char_indices().skip(noise.len()).step_by(9) {
            let _ = parse_file(&[&FILE[..at], &noise, &FILE[at..]].concat());
        }
        let _ = parse_modules(&format!("A required a={noise}"));
    }
}
