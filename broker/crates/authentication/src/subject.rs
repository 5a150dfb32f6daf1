//! A certificate's subject in RFC 2253's form, exactly as Java's `X500Principal` writes it, so that
//! ACLs and mapping rules from Kafka keep matching.

use corelog_collections::DynSort;
use x509_parser::asn1_rs::{Any, Class, FromDer, Sequence, Set, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, X509Certificate, X509Name};

use crate::hex;

/// `None` if `certificate` is not valid DER.
pub(crate) fn subject_of(certificate: &[u8]) -> Option<String> {
    match X509Certificate::from_der(certificate) {
        Ok(([], certificate)) => format_name(certificate.subject()),
        _ => None,
    }
}

fn format_name(name: &X509Name<'_>) -> Option<String> {
    let (mut parts, mut parsed) = (Vec::new(), Vec::new());
    for part in name.iter_rdn() {
        let attributes = part
            .iter()
            .map(|it| Some((encode(it)?, format_attribute(it)?)));
        let mut attributes: Vec<_> = attributes.collect::<Option<_>>()?;
        let set = Vec::from_iter(attributes.iter().flat_map(|it| &it.0).copied());
        parsed.extend(Set::new(set.into()).to_der_vec().ok()?);
        // DER orders the elements of a set by their encodings.
        attributes.dyn_sort();
        parts.push(Vec::from_iter(attributes.into_iter().map(|it| it.1)).join("+"));
    }
    parts.reverse();
    // The parser stops silently at a malformed part. What precedes it may be another user's name.
    let is_whole = Sequence::new(parsed.into()).to_der_vec().ok()? == name.as_raw();
    is_whole.then(|| parts.join(","))
}

fn encode(attribute: &AttributeTypeAndValue<'_>) -> Option<Vec<u8>> {
    let mut fields = attribute.attr_type().to_der_vec().ok()?;
    fields.extend(attribute.attr_value().to_der_vec().ok()?);
    Sequence::new(fields.into()).to_der_vec().ok()
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type();
    // The parser misprints OIDs from 2.40 on, and those with a number beyond 64 bits.
    if *oid.as_bytes().first()? >= 120 || oid.iter().is_none() {
        return None;
    }
    let oid = oid.to_id_string();
    Some(match (keyword(&oid), text(attribute.attr_value())) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        (keyword, _) => {
            let encoded = hex(&attribute.attr_value().to_der_vec().ok()?);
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
fn text(value: &Any<'_>) -> Option<String> {
    if value.class() != Class::Universal || value.header.is_constructed() {
        return None;
    }
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        Tag::BmpString => {
            let (units, []) = value.data.as_chunks::<2>() else {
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
    use x509_parser::asn1_rs::Oid;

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

    fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
        [&[tag, contents.len().try_into().unwrap()], contents].concat()
    }

    /// Encodes a name that is written with OIDs, and formats it. Email addresses are IA5 strings.
    fn formatted(name: &str) -> String {
        let attribute = |text: &str| {
            let (oid, value) = text.split_once('=').unwrap();
            let oid = oid.parse::<Oid<'_>>().unwrap().to_der_vec().unwrap();
            let tag = if value.contains('@') { 0x16 } else { 0x0c };
            element(0x30, &[oid, element(tag, value.as_bytes())].concat())
        };
        let part = |text: &str| element(0x31, &Vec::from_iter(text.split('+').flat_map(attribute)));
        let encoded = element(0x30, &Vec::from_iter(name.rsplit(',').flat_map(part)));
        format_name(&X509Name::from_der(&encoded).unwrap().1).unwrap()
    }

    #[test]
    fn names_are_written_as_java_writes_them() {
        let (uid, dc) = ("0.9.2342.19200300.100.1.1", "0.9.2342.19200300.100.1.25");
        assert_eq!(
            formatted(
                "2.5.4.3=Jürgen,2.5.4.11=a,2.5.4.10=b,2.5.4.9=c,2.5.4.7=d,2.5.4.8=e,2.5.4.6=DE"
            ),
            "CN=Jürgen,OU=a,O=b,STREET=c,L=d,ST=e,C=DE"
        );
        for first in [format!("2.5.4.3=a+{uid}=b"), format!("{uid}=b+2.5.4.3=a")] {
            assert_eq!(
                formatted(&format!("{first},{dc}=example,{dc}=org")),
                "CN=a+UID=b,DC=example,DC=org"
            );
        }
        assert_eq!(
            formatted("1.2.840.113549.1.9.1=a@b,2.5.4.3=a"),
            "1.2.840.113549.1.9.1=#1603614062,CN=a"
        );
    }

    #[test]
    fn a_name_with_a_malformed_part_is_refused() {
        let attribute = element(0x30, b"\x06\x03\x55\x04\x03\x0c\x05admin");
        let with = |in_part: &[u8], after_part: &[u8]| {
            let part = element(0x31, &[&attribute[..], in_part].concat());
            let name = element(0x30, &[&part[..], after_part].concat());
            format_name(&X509Name::from_der(&name).ok()?.1)
        };
        assert_eq!(with(&[], &[]).unwrap(), "CN=admin");
        assert_eq!(with(&[0x30, 0], &[]), None);
        assert_eq!(with(&[], &[0x31, 0]), None);
        for oid in [
            &[0x88, 0x37, 1][..],
            b"\x69\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        ] {
            let unprintable = [element(6, oid), element(0x0c, b"a")].concat();
            assert_eq!(with(&element(0x30, &unprintable), &[]), None);
        }
    }

    #[test]
    fn names_of_any_length_are_accepted() {
        for name in (1..300).map(|length| "a".repeat(length)) {
            assert_eq!(subject_of(&certificate(&name)), Some(format!("CN={name}")));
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
