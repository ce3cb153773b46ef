use std::fmt::Display;
use std::io::Write as _;
use std::path::Path;

use quorate::hooks::leading_host;
use quorate_zookeeper::record::ReconfigRequest;

use super::CommandCall;
use crate::config::member_entries;
use crate::input::read_properties;
use crate::shell::error::CommandError;

pub(super) fn config(call: &mut CommandCall<'_>) -> Result<(), CommandError> {
    let found = call.client.configuration(call.args.has("w"))?;
    if call.args.has("c") {
        let text = String::from_utf8_lossy(found.data.as_deref().unwrap_or_default());
        writeln!(call.out, "{}", connect_string(&text))?;
    } else {
        call.out.data(found.data.as_deref())?;
    }
    if call.args.has("s") {
        call.out.stat(&found.stat)?;
    }
    Ok(())
}

pub(super) fn reconfig(call: &mut CommandCall<'_>) -> Result<(), CommandError> {
    let request = request(call)?;
    let committed = call.client.reconfigure(request)?;
    let text = String::from_utf8_lossy(committed.data.as_deref().unwrap_or_default()).into_owned();
    writeln!(call.out, "Committed new configuration:\n{text}")?;
    if call.args.has("s") {
        call.out.stat(&committed.stat)?;
    }
    Ok(())
}

fn request(call: &CommandCall<'_>) -> Result<ReconfigRequest, CommandError> {
    let malformed = |text: &str| CommandError::Malformed(text.to_owned());
    let has = |flag| call.args.has(flag);
    let replaces_all = has("file") || has("members");
    if !replaces_all && !has("add") && !has("remove") {
        return Err(malformed(
            &super::Command::named("reconfig").map(super::Command::usage).unwrap_or_default(),
        ));
    }
    let current = match call.args.value("v") {
        None => -1,
        // The version is hexadecimal, as in the output of `config`.
        Some(text) => i64::from_str_radix(text, 16)
            .map_err(|_| malformed("-v must be followed by a long (configuration version)"))?,
    };
    if replaces_all && (has("add") || has("remove")) {
        return Err(malformed(
            "Can't use -file or -members together with -add or -remove (mixing incremental and non-incremental modes is \
             not allowed)",
        ));
    }
    if has("file") && has("members") {
        return Err(malformed("Can't use -file and -members together (conflicting non-incremental modes)"));
    }
    let text = |flag| call.args.value(flag).map(|text| text.to_lowercase().into_boxed_str());
    let members = match call.args.value("file") {
        None => text("members"),
        Some(file) => Some(read_members(file)?.into()),
    };
    Ok(ReconfigRequest { joining: text("add"), leaving: text("remove"), members, current })
}

/// Reads the members from a dynamic configuration file, and returns them as the comma-separated list that `ReconfigRequest`
/// needs.
fn read_members(file: &str) -> Result<String, CommandError> {
    let malformed =
        |cause: &dyn Display| CommandError::Malformed(format!("Error processing {file}: {cause}"));
    let properties = read_properties(Path::new(file)).map_err(|error| malformed(&error))?;
    let entries = member_entries(&properties).map_err(|problem| malformed(&problem))?;
    if !entries.iter().any(|entry| entry.key.starts_with("server.")) {
        return Err(malformed(&"it has no line server.N=..."));
    }
    let lines: Vec<_> = entries.iter().map(|entry| format!("{}={}", entry.key, entry.value)).collect();
    Ok(lines.join(","))
}

/// Returns the version of a configuration and the connection string for clients: `<version> host:port[,…]`.
fn connect_string(configuration: &str) -> String {
    let mut version = "";
    let mut addresses = Vec::new();
    for line in configuration.lines() {
        match line.split_once('=') {
            Some(("version", number)) => version = number,
            Some((key, server)) if key.starts_with("server.") => addresses.extend(client_address(server)),
            _ => {}
        }
    }
    format!("{version} {}", addresses.join(","))
}

/// Returns the client address of a server line `host:port:port:role;[address:]port`. Without an address, the server's host is used.
fn client_address(server: &str) -> Option<String> {
    let (server, client) = server.split_once(';')?;
    if client.contains(':') {
        return Some(client.to_owned());
    }
    let host = leading_host(server);
    Some(if server.starts_with('[') { format!("[{host}]:{client}") } else { format!("{host}:{client}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_members_is_read_whole_or_refused() {
        let read = |text: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            read_members(file.path().to_str().unwrap()).map_err(|error| error.to_string())
        };
        let text = "\u{feff}server.1 = zk1:1:2\r\n# comment\r\ngroup.1=1\r\nweight.1=3\r\nversion=7\r\n";
        assert_eq!(read(text).unwrap(), "server.1=zk1:1:2,group.1=1,weight.1=3");
        assert!(read("group.1=1\n").unwrap_err().contains("no line server.N"));
        for key in ["sever.2", "Server.2", "server2"] {
            assert!(read(&format!("server.1=zk1:1:2\n{key}=zk2:1:2\n")).unwrap_err().contains(key));
        }
    }

    #[test]
    fn configuration_is_converted_to_a_connection_string() {
        let text = "server.1=zk1:2888:3888:participant;0.0.0.0:2181\nserver.2=zk2:2888:3888:participant;2182\n\
                    server.3=[::1]:1:2:observer;2183\nversion=100000000";
        assert_eq!(connect_string(text), "100000000 0.0.0.0:2181,zk2:2182,[::1]:2183");
        // This matches the output of zkCli.sh 3.8.0 for a standalone server, whose configuration is empty.
        assert_eq!(connect_string(""), " ");
    }
}
