//! How a command reaches servers that are embedded in a service: with an address, and the secret of the replicas.

use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use quorate::Client;
use quorate::hooks::{AddressParts, Operator};
use quorate::remote::{ClientBuilder, worker_secret};
use quorate::transport::streams::Streams;

use crate::input::{self, MAX_VALUE_LEN};

/// The variable with the secret.
const VARIABLE: &str = "QUORATE_SECRET";

pub(crate) const NO_SECRET: &str = "this needs a secret; use --secret-file, or set QUORATE_SECRET";

/// Where a command finds the secret. It is never an argument, because all users of a machine can read those.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct SecretOptions {
    /// A file with the secret of embedded servers; without it, $QUORATE_SECRET is used
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// The contents of that file. A pipe can be read only once.
    #[arg(skip)]
    contents: OnceLock<Vec<u8>>,
}

impl SecretOptions {
    /// Returns the bytes as they are, like a service that reads the file. The library ignores white space around them.
    pub(crate) fn read(&self) -> Result<Option<Vec<u8>>, Box<dyn Error>> {
        Ok(match &self.secret_file {
            Some(_) if self.contents.get().is_some() => self.contents.get().cloned(),
            Some(file) => {
                let contents = input::read(file, MAX_VALUE_LEN)?;
                Some(self.contents.get_or_init(|| contents).clone())
            }
            None => {
                env::var_os(VARIABLE).filter(|secret| !secret.is_empty()).map(|it| it.into_encoded_bytes())
            }
        })
    }

    /// Returns the way to the embedded servers at `target`, or `None` if that is the path of a configuration.
    pub(crate) fn operator(&self, target: &Path) -> Result<Option<Operator>, Box<dyn Error>> {
        let has_port =
            |text: &&str| AddressParts::of(text).port.is_some_and(|port| port.parse::<u16>().is_ok());
        let address = target.to_str().filter(|text| !target.exists() && (has_port(text) || is_url(text)));
        match address {
            Some(address) => {
                check_urls(address)?;
                Ok(Some(Operator::new(builder(address, Some(&self.required()?)))))
            }
            None if self.secret_file.is_some() => Err(format!(
                "--secret-file is for embedded servers, so specify an address (host:port) instead of {}",
                target.display()
            )
            .into()),
            None => Ok(None),
        }
    }

    /// Returns the secret for workers.
    pub(crate) fn for_workers(&self) -> Result<String, Box<dyn Error>> {
        Ok(worker_secret(self.required()?)?)
    }

    fn required(&self) -> Result<Vec<u8>, Box<dyn Error>> {
        Ok(self.read()?.ok_or(NO_SECRET)?)
    }
}

/// Returns whether the ensemble has machines. Their states are not in the tree.
pub(crate) async fn has_machines(client: &Client) -> bool {
    matches!(client.exists("/zookeeper/machines").await, Ok(Some(stat)) if stat.num_children > 0)
}

/// Returns whether the servers are named as `http://host:port/path`, so that they are reached by an upgrade of HTTP.
pub(crate) fn is_url(servers: &str) -> bool {
    servers.starts_with("http://")
}

/// Returns the settings of a client for a connection string, or for a URL.
pub(crate) fn builder(servers: &str, secret: Option<&[u8]>) -> ClientBuilder {
    let builder = match split_url(servers) {
        Some((address, path)) => Client::builder(address).streams(Streams::over_http(path)),
        None => Client::builder(servers),
    };
    secret.into_iter().fold(builder, ClientBuilder::secret)
}

/// Fails if `servers` lists URLs that one client cannot use together.
pub(crate) fn check_urls(servers: &str) -> Result<(), String> {
    if is_url(servers) && split_url(servers).is_none() {
        return Err(format!("the URLs in {servers:?} must all begin with http:// and have the same path"));
    }
    Ok(())
}

/// Returns the addresses and the common path of URLs that are separated by commas.
pub(crate) fn split_url(urls: &str) -> Option<(String, &str)> {
    // A single URL may have commas too, as in `http://a:1,b:2/quorum`.
    if urls.matches("://").count() == 1 {
        return split_one_url(urls);
    }
    let parts: Option<(Vec<_>, Vec<_>)> = urls.split(',').map(|url| split_one_url(url.trim())).collect();
    let (addresses, paths) = parts?;
    let path = *paths.first()?;
    paths.iter().all(|other| *other == path).then(|| (addresses.join(","), path))
}

fn split_one_url(url: &str) -> Option<(String, &str)> {
    let rest = url.strip_prefix("http://")?;
    let (host, path) = rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash));
    let has_port = AddressParts::of(host).port.is_some();
    Some((if has_port { host.to_owned() } else { format!("{host}:80") }, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_has_the_port_80_and_the_root_by_default() {
        assert_eq!(split_url("http://app:8080/a/quorum"), Some(("app:8080".to_owned(), "/a/quorum")));
        assert_eq!(split_url("http://[::1]"), Some(("[::1]:80".to_owned(), "/")));
        assert_eq!(split_url("app:7100/app"), None);
    }
}
