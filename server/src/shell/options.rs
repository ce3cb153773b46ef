use std::time::Duration;

use thiserror::Error;

use super::answer::Style;
use super::client::{BadConnectString, ClientSecurity, ConnectString, Embedded};
use crate::embedded::{self, SecretOptions};

/// The parsed command line of the shell: zkCli's options, and optionally one command.
#[derive(Clone, Debug)]
pub(super) struct ShellOptions {
    pub(super) connect: ConnectString,
    pub(super) session_timeout: Duration,
    pub(super) read_only: bool,
    pub(super) security: ClientSecurity,
    pub(super) style: Style,
    /// A command with its arguments. The shell runs it and exits.
    pub(super) command: Option<Vec<String>>,
}

/// Why the options are invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(super) enum BadOption {
    #[error("the option {0} needs a value")]
    NoValue(String),
    #[error("{0:?} is not a valid timeout; write a number of milliseconds after -timeout")]
    Timeout(String),
    #[error(
        "unknown option {0}; the options are -server host:port[,host:port...][/path], -timeout ms, -r, -client-configuration file, --secret-file file, --quiet and --json"
    )]
    Unknown(String),
    #[error("{0}")]
    Configuration(String),
    #[error(transparent)]
    Connect(#[from] BadConnectString),
}

impl ShellOptions {
    /// Parses the words after `quorate shell`.
    pub(super) fn parse(words: &[String]) -> Result<Self, BadOption> {
        let mut server = "localhost:2181";
        let mut timeout = "30000";
        let mut read_only = false;
        let mut security = None;
        let mut secret = SecretOptions::default();
        let mut style = Style::ZkCli;
        let mut command = None;
        let mut remaining = words.iter();
        while let Some(word) = remaining.next() {
            let mut value =
                || remaining.next().map(String::as_str).ok_or_else(|| BadOption::NoValue(word.clone()));
            match &**word {
                "-server" | "--server" => server = value()?,
                "-timeout" | "--timeout" => timeout = value()?,
                "-client-configuration" | "--client-configuration" => {
                    let read = ClientSecurity::read(value()?.as_ref());
                    security = Some(read.map_err(|error| BadOption::Configuration(error.to_string()))?);
                }
                "-secret-file" | "--secret-file" => secret.secret_file = Some(value()?.into()),
                "-r" => read_only = true,
                "-quiet" | "--quiet" if style == Style::ZkCli => style = Style::Quiet,
                "-quiet" | "--quiet" => {}
                "-json" | "--json" => style = Style::Json,
                // Accepted for compatibility, but without effect: a command always waits until the client is
                // connected, or has failed to reach any of its servers.
                "-waitforconnection" => {}
                option if option.starts_with('-') => return Err(BadOption::Unknown(option.to_owned())),
                _ => {
                    command = Some(std::iter::once(word).chain(remaining).cloned().collect());
                    break;
                }
            }
        }
        let millis =
            timeout.parse().ok().filter(|millis| (1..=i32::MAX.unsigned_abs().into()).contains(millis));
        let secret = secret.read().map_err(|error| BadOption::Configuration(error.to_string()))?;
        embedded::check_urls(server).map_err(BadOption::Configuration)?;
        let address = embedded::split_url(server).map(|(address, _)| address);
        if address.is_some() && secret.is_none() {
            return Err(BadOption::Configuration(embedded::NO_SECRET.to_owned()));
        }
        let security =
            security.unwrap_or_else(|| match (address.as_ref().map(|_| server.to_owned()), secret) {
                (None, None) => ClientSecurity::of(Embedded::Maybe),
                (url, secret) => ClientSecurity::of(Embedded::Yes { url, secret }),
            });
        Ok(Self {
            connect: address.as_deref().unwrap_or(server).parse()?,
            session_timeout: Duration::from_millis(
                millis.ok_or_else(|| BadOption::Timeout(timeout.to_owned()))?,
            ),
            read_only,
            security,
            style,
            command,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<ShellOptions, BadOption> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        ShellOptions::parse(&words)
    }

    #[test]
    fn options_come_before_the_command() {
        let options =
            parse("-server a:1,b:2/app --json --quiet -timeout 5000 -r create -e /x --quiet").unwrap();
        assert_eq!(options.connect.servers, ["a:1", "b:2"]);
        assert_eq!(options.session_timeout, Duration::from_secs(5));
        assert!(options.read_only);
        assert_eq!(options.style, Style::Json);
        assert_eq!(options.command.unwrap(), ["create", "-e", "/x", "--quiet"]);

        let options = parse("").unwrap();
        assert_eq!(options.connect.servers, ["localhost:2181"]);
        assert_eq!((options.session_timeout, options.read_only), (Duration::from_secs(30), false));
        assert_eq!(options.style, Style::ZkCli);
        assert_eq!(options.command, None);
    }

    #[test]
    fn invalid_options_are_refused() {
        for line in
            ["-server", "-timeout", "-timeout x", "-timeout 0", "-timeout -5", "-server a:b", "-x ls /"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
