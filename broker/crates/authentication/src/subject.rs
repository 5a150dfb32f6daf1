//! A certificate's subject in RFC 2253's form, exactly as Java's `X500Principal` writes it, so that
//! ACLs and mapping rules from Kafka keep matching.

use x509_cert::Certificate;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Any, Decode, Encode, Tag, Tagged};
use x509_cert::name::Name;

use crate::hex;

/// `None` if `certificate` is not valid DER.
pub(crate) fn subject_of(certificate: &[u8]) -> Option<String> {
    format_name(
        Certificate::from_der(certificate)
            .ok()?
            .tbs_certificate()
            .subject(),
    )
}

fn format_name(name: &Name) -> Option<String> {
    let mut parts = Vec::new();
    for part in name.iter_rdn() {
        let attributes: Option<Vec<_>> = part.iter().map(format_attribute).collect();
        parts.push(attributes?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn format_attribute(attribute: &AttributeTypeAndValue) -> Option<String> {
    let oid = attribute.oid.to_string();
    Some(match (keyword(&oid), text(&attribute.value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        (keyword, _) => {
            let encoded = hex(&attribute.value.to_der().ok()?);
            format!("{}=#{encoded}", keyword.unwrap_or(&oid))
        }
    })
}

fn keyword(oid: &str) -> Option<&'static str> {
    Some(match oid {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        _ => return None,
    })
}

/// `None` for invalid text: replacement characters would give different subjects the same name.
fn text(value: &Any) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => {
            String::from_utf8(value.value().to_vec()).ok()
        }
        Tag::BmpString => {
            let (units, []) = value.value().as_chunks::<2>() else {
                return None;
            };
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(BLANKS).len();
    let inner = start..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str(r"\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn certificate(common_name: &str) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params
            .self_signed(&KeyPair::generate().unwrap())
            .unwrap()
            .der()
            .to_vec()
    }

    #[test]
    fn names_are_written_as_java_writes_them() {
        for name in [
            "CN=Jürgen,OU=a,O=b,STREET=c,L=d,ST=e,C=DE",
            "CN=a+UID=b,DC=example,DC=org",
            "1.2.840.113549.1.9.1=#1603614062,CN=a",
        ] {
            assert_eq!(format_name(&name.parse().unwrap()).unwrap(), name);
        }
    }

    #[test]
    fn a_value_cannot_pose_as_several_attributes() {
        for (common_name, subject) in [
            ("a,OU=admins", r"CN=a\,OU\=admins"),
            ("  a b ", r"CN=\ \ a b\ "),
            ("#a\0+\\", r"CN=\#a\00\+\\"),
        ] {
            assert_eq!(subject_of(&certificate(common_name)).unwrap(), subject);
        }
    }

    proptest! {
        #[test]
        fn no_certificate_causes_a_panic(name in ".{1,8}", at in 0..150_usize, byte in any::<u8>()) {
            let mut certificate = certificate(&name);
            prop_assert!(subject_of(&certificate).is_some());
            certificate[at] = byte;
            subject_of(&certificate);
        }
    }
}
