use quorate::{Acl, SessionId, Stat};
use serde::{Deserialize, Serialize};

use crate::json::hex;
use crate::shell::acl_text;

/// A node as a line of JSON. Fields with default values are omitted.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    pub(super) path: String,
    /// The data, if it is valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    /// The data in hexadecimal, if it is not valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hex: Option<String>,
    /// The entries of the ACL, as `scheme:id:permissions`, or `None` for the open ACL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    /// The session that owns the node, if it is ephemeral.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ephemeral: Option<String>,
    /// The number of the next sequential child, if the children that exist do not lead to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sequence: Option<u64>,
    /// Marks the first and the last line of a dump, so that a cut one is noticed. Every line stays a node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) first: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) last: bool,
}

impl Line {
    pub(super) fn new(path: String, data: Option<&[u8]>, acl: &Acl, stat: &Stat) -> Self {
        let text = data.map(std::str::from_utf8);
        let owner = Some(stat.ephemeral_owner).filter(|owner| *owner != SessionId::NONE);
        Self {
            path,
            data: text.and_then(Result::ok).map(str::to_owned),
            hex: text.and_then(Result::err).and(data).map(hex::encode),
            acl: (*acl != Acl::open()).then(|| acl.entries().iter().map(acl_text::format_entry).collect()),
            ephemeral: owner.map(|owner| hex(owner.as_u64())),
            ..Self::default()
        }
    }

    /// Returns the data, or the reason why it is invalid.
    pub(super) fn data(&self) -> Result<Option<Vec<u8>>, String> {
        match (&self.data, &self.hex) {
            (Some(_), Some(_)) => Err("`data` and `hex` are both set; remove one".to_owned()),
            (Some(text), None) => Ok(Some(text.clone().into_bytes())),
            (None, Some(hex)) => {
                hex::decode(hex).map(Some).map_err(|_| "`hex` needs pairs of hexadecimal digits".to_owned())
            }
            (None, None) => Ok(None),
        }
    }

    /// Returns whether the server has replaced a password hash in the ACL by `x`. It does so for clients without the ADMIN
    /// permission. No password matches such an entry.
    pub(super) fn is_redacted(&self) -> bool {
        let mut entries = self.acl.iter().flatten();
        entries.any(|entry| entry.starts_with("digest:") && entry.split(':').nth(2) == Some("x"))
    }

    /// Returns the ACL, or the reason why it is invalid.
    pub(super) fn acl(&self) -> Result<Acl, String> {
        if self.is_redacted() {
            return Err("the ACL has `x` instead of a password hash, so that user would lose access; dump again with --auth".to_owned());
        }
        let Some(entries) = &self.acl else { return Ok(Acl::open()) };
        let mut errors = Vec::new();
        let acl: Vec<_> =
            entries.iter().filter_map(|entry| acl_text::parse_entry(entry, &mut errors)).collect();
        if errors.is_empty() { Ok(Acl::new(acl)) } else { Err(errors.join("; ")) }
    }
}

#[cfg(test)]
mod tests {
    use quorate::{AclEntry, Identity, Permissions, WallTime, Zxid};

    use super::*;

    fn stat(owner: u64) -> Stat {
        let zxid = Zxid::ZERO;
        let time = WallTime::default();
        Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: SessionId::from_u64(owner),
            data_length: 0,
            num_children: 0,
        }
    }

    #[test]
    fn line_contains_what_load_needs_to_create_the_same_node() {
        let entry =
            |scheme, id| AclEntry { permissions: Permissions::ALL, identity: Identity::new(scheme, id) };
        let restricted = Acl::new([entry("x509", "CN=a,O=b:c"), entry("digest", "ann:hash")]);
        for (data, acl, text) in [
            (Some(&b"x\n"[..]), Acl::open(), r#"{"path":"/a","data":"x\n"}"#),
            (Some(&[0xff, 0x0a]), Acl::open(), r#"{"path":"/a","hex":"ff0a"}"#),
            (Some(&[]), Acl::open(), r#"{"path":"/a","data":""}"#),
            (None, restricted, r#"{"path":"/a","acl":["x509:CN=a,O=b:c:cdrwa","digest:ann:hash:cdrwa"]}"#),
        ] {
            assert_eq!(
                serde_json::to_string(&Line::new("/a".to_owned(), data, &acl, &stat(0))).unwrap(),
                text
            );
            let read: Line = serde_json::from_str(text).unwrap();
            assert_eq!((read.data(), read.acl()), (Ok(data.map(<[u8]>::to_vec)), Ok(acl)), "{text}");
        }
        let ephemeral = Line::new("/a".to_owned(), None, &Acl::open(), &stat(0xab));
        assert_eq!(ephemeral.ephemeral.as_deref(), Some("0xab"));
    }

    #[test]
    fn invalid_line_is_refused() {
        for text in [r#"{"data":"x"}"#, r#"{"path":"/a","datum":"x"}"#, "/a"] {
            assert!(serde_json::from_str::<Line>(text).is_err(), "{text}");
        }
        for hex in ["f", "zz", "+1", "ä"] {
            let line = Line { hex: Some(hex.to_owned()), ..Line::default() };
            assert!(line.data().is_err(), "{hex}");
        }
        let line = Line { acl: Some(vec!["everyone".to_owned()]), ..Line::default() };
        assert!(line.acl().is_err());
    }
}
