//! Finds the variables that are meant for another image of ZooKeeper. Without its `ZOOKEEPER_SERVERS`, a member would serve alone.

use crate::config::image;

/// Warns of each such variable. The log does not get the values, because they may be passwords.
pub(super) fn warn_of_unread() {
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if is_unread_setting(&name, &value.to_string_lossy()) {
            tracing::warn!(
                "the variable {name:?} has no effect; write the members into ZOO_SERVERS, the id into ZOO_MY_ID, and other \
                 settings into ZOO_CFG_EXTRA"
            );
        }
    }
}

fn is_unread_setting(name: &str, value: &str) -> bool {
    let is_for_zookeeper = name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_");
    is_for_zookeeper && !value.trim().is_empty() && !image::is_read(name) && !is_service_link(name, value)
}

/// Returns whether Kubernetes sets such a variable for a Service, as for one that is named `zookeeper`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    let is_url = name.ends_with("_PORT") && value.contains("://");
    let is_of_one_port = name
        .rsplit_once("_PORT_")
        .is_some_and(|(_, rest)| rest.starts_with(|first: char| first.is_ascii_digit()));
    is_address || is_url || is_of_one_port
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_other_images_are_found_but_not_service_links() {
        for (name, value, is_found) in [
            ("ZOO_PORT", "2182", true),
            ("ZOO_PORT_NUMBER", "2182", true),
            ("ZOOKEEPER_CLIENT_PORT", "2182", true),
            ("ZOOKEEPER_SERVERS", "zk1:2888:3888", true),
            ("ZOO_PORT", "", false),
            ("ZOO_MY_ID", "1", false),
            ("ZOO_TICK_TIME", "500", false),
            ("ZOOM", "2", false),
            ("ZOO_PORT", "tcp://10.0.0.1:2181", false),
            ("ZOOKEEPER_CLIENT_PORT", "tcp://10.0.0.1:2181", false),
            ("ZOOKEEPER_SERVICE_HOST", "10.0.0.1", false),
            ("ZOOKEEPER_SERVICE_PORT_CLIENT", "2181", false),
            ("ZOOKEEPER_PORT_2181_TCP_PORT", "2181", false),
        ] {
            assert_eq!(is_unread_setting(name, value), is_found, "{name}={value}");
        }
    }
}
