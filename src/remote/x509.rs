//! Formats the subject of a certificate as text.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode as _, Reader as _, Tag, Tagged as _};

/// The value types that Java writes as text.
const TEXTS: [Tag; 6] = [
    Tag::Utf8String,
    Tag::PrintableString,
    Tag::TeletexString,
    Tag::Ia5String,
    Tag::GeneralString,
    Tag::BmpString,
];

/// The attribute types that have a name in RFC 2253. All others are shown by their object identifier.
const NAMES: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.6", "C"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// Returns the subject of a DER-encoded certificate as text. Uses the format of Java's `X500Principal.getName()`,
/// because ZooKeeper compares subjects in that format. The format lists the parts of the name in reverse order. Returns
/// `None` if the certificate cannot be parsed.
pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    let certificate = Vec::<AnyRef<'_>>::from_der(certificate).ok()?;
    let fields: Vec<AnyRef<'_>> = certificate.first()?.decode_as().ok()?;
    // The version may be absent. The serial number, the algorithm, the issuer and the validity come before the subject.
    let has_version = fields.first()?.tag().is_context_specific();
    name(*fields.get(usize::from(has_version) + 4)?)
}

/// Returns the text of a `Name`.
pub(super) fn name(name: AnyRef<'_>) -> Option<String> {
    let parts: Vec<AnyRef<'_>> = name.decode_as().ok()?;
    Some(parts.into_iter().rev().map(part).collect::<Option<Vec<_>>>()?.join(","))
}

/// Formats one part of a name (an RDN): its attributes, separated by `+`.
fn part(set: AnyRef<'_>) -> Option<String> {
    set.tag().assert_eq(Tag::Set).ok()?;
    // Java keeps the order of the attributes. Decoding them as a set would sort them.
    let attributes: Vec<AnyRef<'_>> = AnyRef::new(Tag::Sequence, set.value()).ok()?.decode_as().ok()?;
    Some(attributes.into_iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"))
}

fn attribute(attribute: AnyRef<'_>) -> Option<String> {
    let parsed = attribute.sequence(|reader| {
        let kind: ObjectIdentifier = ObjectIdentifier::decode(reader)?;
        der::Result::Ok((kind.to_string(), reader.read_slice(reader.remaining_len())?))
    });
    let (kind, value) = parsed.ok()?;
    let name = NAMES.iter().find(|(number, _)| *number == kind).map(|(_, name)| *name);
    if let (Some(name), Some(text)) = (name, text_of(value)) {
        return Some(format!("{name}={}", escaped(text)));
    }
    // If the attribute has no name, or the value is not text, show the bytes of the value.
    Some(format!("{}=#{}", name.unwrap_or(&kind), hex::encode(value)))
}

/// Decodes a value as UTF-8. Java does that for every type in `TEXTS`, even for types that use another encoding. Java
/// replaces invalid bytes, which can give two subjects the same text. To avoid that, this function returns `None` for a
/// value with invalid bytes.
fn text_of(value: &[u8]) -> Option<&str> {
    let value = AnyRef::from_der(value).ok().filter(|value| TEXTS.contains(&value.tag()))?;
    std::str::from_utf8(value.value()).ok()
}

fn escaped(text: &str) -> String {
    let is_blank = |character| matches!(character, ' ' | '\r');
    let first = text.len() - text.trim_start_matches(is_blank).len();
    let end = text.trim_end_matches(is_blank).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', character]),
            _ if at < first || at >= end => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is a `Name` in DER and the result of Java 17 for it: `new X500Principal(der).getName()`.
    #[test]
    fn subject_has_the_format_of_java() {
        let rows = [
            ("300e310c300a06035504030c03613d62", "CN=a\\=b"),
            ("300e310c300a06035504030c03612362", "CN=a\\#b"),
            ("30193117301506035504030c0e726f6f742c4f3d6578616d706c65", "CN=root\\,O\\=example"),
            ("3010310e300c06035504030c052020612020", "CN=\\ \\ a\\ \\ "),
            ("300e310c300a06035504030c03610062", "CN=a\\00b"),
            ("300f310d300b06035504031e0400610062", "CN=\\00a\\00b"),
            ("30133111300f06035504030c08c3a9225c3c3e3b2b", "CN=é\\\"\\\\\\<\\>\\;\\+"),
            ("300e310c300a06035504031b0367656e", "CN=gen"),
            ("30133111300f06035504031c080000006100000062", "CN=#1c080000006100000062"),
            ("300e310c300a060355040304036f6374", "CN=#04036f6374"),
            ("300e310c300a06035504031a03766973", "CN=#1a03766973"),
            ("300e310c300a06035504031203313233", "CN=#1203313233"),
            ("30143112301006092a864886f70d0109011603614062", "1.2.840.113549.1.9.1=#1603614062"),
            ("300d310b3009060355040513023737", "2.5.4.5=#13023737"),
            ("300d310b3009060355040c13024472", "2.5.4.12=#13024472"),
            ("300e310c300a06035504091303576179", "STREET=Way"),
            ("301531133011060a0992268993f22c6401191603636f6d", "DC=com"),
            ("301431123010060a0992268993f22c64010116026d65", "UID=me"),
            ("3010310e300c06035504030c050d2061200d", "CN=\\\r\\ a\\ \\\r"),
            ("300c310a300806035504030c0120", "CN=\\ "),
            ("300e310c300a06035504030c03202020", "CN=\\ \\ \\ "),
            ("300b3109300706035504030c00", "CN="),
            ("3010310e300c06035504030c05610a620963", "CN=a\nb\tc"),
            ("3010310e300c06035504030c052a265f4021", "CN=*&_@!"),
            ("300d310b300906035504030c02202c", "CN=\\ \\,"),
            ("300d310b300906035504030c022c20", "CN=\\,\\ "),
            ("30223114300806035504030c01623008060355040a0c0161310a300806035504030c017a", "CN=z,CN=b+O=a"),
            ("301631143008060355040a0c0161300806035504030c0162", "O=a+CN=b"),
            ("3000", ""),
        ];
        for (hex, text) in rows {
            let der = hex::decode(hex).unwrap();
            let name = AnyRef::from_der(&der).unwrap();
            assert_eq!(super::name(name).as_deref(), Some(text), "{hex}");
        }
        // Java replaces bytes that are not UTF-8, so that different bytes give the same text: `a\u{fffd}b`.
        let latin = [0x30, 14, 0x31, 12, 0x30, 10, 6, 3, 0x55, 4, 3, 0x14, 3, b'a', 0xe9, b'b'];
        assert_eq!(super::name(AnyRef::from_der(&latin).unwrap()).as_deref(), Some("CN=#140361e962"));
    }

    #[test]
    fn truncated_and_damaged_certificates_do_not_panic() {
        let certificate = rcgen::generate_simple_self_signed(vec!["ann.test".to_owned()]).unwrap().cert;
        let der = certificate.der();
        let subject = subject(der);
        for length in 0..der.len() {
            let truncated = super::subject(&der[..length]);
            assert!(truncated.is_none() || truncated == subject);
        }
        for at in 0..der.len() {
            let mut damaged = der.to_vec();
            damaged[at] ^= 0xff;
            let _none_or_another = super::subject(&damaged);
        }
    }
}
