use std::collections::BTreeSet;

use super::database::Database;

/// What the data of a ZooKeeper server needs from its new servers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Findings {
    /// The nodes that have a hard quota. ZooKeeper enforces those only with `enforceQuota=true`, but quorate by default.
    pub hard_quotas: BTreeSet<String>,
    /// The schemes in all ACLs, such as `sasl`.
    pub acl_schemes: BTreeSet<String>,
    /// The size of the largest data, in bytes.
    pub largest_data: usize,
}

impl Findings {
    pub(super) fn of(database: &Database) -> Self {
        let mut findings = Self::default();
        for (path, node) in database.nodes() {
            let data = node.data.as_deref().unwrap_or_default();
            findings.largest_data = findings.largest_data.max(data.len());
            for entry in node.acl.iter().flat_map(|acl| acl.entries()) {
                if !findings.acl_schemes.contains(&*entry.identity.scheme) {
                    findings.acl_schemes.insert(entry.identity.scheme.to_string());
                }
            }
            let target =
                path.strip_prefix("/zookeeper/quota").and_then(|rest| rest.strip_suffix("/zookeeper_limits"));
            if let Some(target) = target
                && has_hard_limit(data)
            {
                findings.hard_quotas.insert(target.to_owned());
            }
        }
        findings
    }
}

/// Reads limits such as `count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2`. A negative one is not set.
fn has_hard_limit(limits: &[u8]) -> bool {
    String::from_utf8_lossy(limits).split("HardLimit=").skip(1).any(|value| !value.starts_with('-'))
}
