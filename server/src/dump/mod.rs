//! `quorate dump` and `quorate load`: export a tree as JSON Lines, and create nodes from such a dump.
//!
//! Both commands are for people and scripts: to compare, edit and copy data. They use an ordinary client, so the nodes are read
//! one after the other, and only if the client may read them. For a point-in-time copy, use `quorate backup` instead.
//!
//! [`dump_to`] and [`load_from`] do the same with any [`Client`], including an embedded one.

mod line;
mod load;
mod sequence;
mod write;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use quorate::hooks::Operator;
use quorate::remote::{ClientBuilder, ConnectError};
use quorate::{Client, SessionId};
use tokio::time::timeout;

use crate::console::errln;
use crate::embedded::{self, SecretOptions};

pub use load::{LoadError, LoadOptions, Loaded, load, load_from};
pub use write::{DumpError, DumpOptions, Dumped, dump, dump_to};

/// How long the commands wait for a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many nodes are read or created at a time.
const PARALLEL: usize = 64;
const QUOTAS: &str = "/zookeeper/quota";

/// How a command reaches the servers.
#[derive(clap::Args, Clone, Debug)]
pub struct AccessOptions {
    /// Servers to use, separated by commas; a trailing path is the chroot. Or http://host:port/path, for embedded servers
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:2181")]
    server: String,
    /// A file with digest credentials (user:password), for nodes that are protected by ACLs
    #[arg(long, value_name = "FILE")]
    auth: Option<PathBuf>,
    #[command(flatten)]
    secret: SecretOptions,
}

impl AccessOptions {
    /// Returns whether the list of servers ends with a path other than `/`.
    fn has_chroot(&self) -> bool {
        !embedded::is_url(&self.server)
            && self.server.split_once('/').is_some_and(|(_, path)| !path.is_empty())
    }

    /// Returns the address of each replica by the sessions in its process. Without the replicas' secret, none is known.
    pub(crate) async fn replicas(&self) -> BTreeMap<SessionId, String> {
        let mut replicas = BTreeMap::new();
        let Ok(Some(secret)) = self.secret.read() else { return replicas };
        let operator = Operator::new(embedded::builder(&self.server, Some(&secret)));
        for member in operator.members().await.unwrap_or_default() {
            for session in member.state.map(|state| state.sessions).unwrap_or_default() {
                replicas.insert(session, member.address.clone());
            }
        }
        replicas
    }

    pub(crate) async fn connect(&self) -> Result<Client, Box<dyn Error>> {
        let credentials = self.auth.as_deref().map(crate::input::read_secret).transpose()?;
        let secret = self.secret.read()?;
        if secret.is_none() && embedded::is_url(&self.server) {
            return Err(embedded::NO_SECRET.into());
        }
        embedded::check_urls(&self.server)?;
        let builder = embedded::builder(&self.server, secret.as_deref());
        if secret.is_some() {
            // A client would try again for some seconds.
            Operator::new(builder.clone()).find_server().await?;
        }
        let client = connect(builder, &self.server).await?;
        if let Some(credentials) = credentials {
            client.add_auth("digest", credentials.trim_end()).await?;
        }
        Ok(client)
    }
}

/// Connects to the `servers` of this builder, but does not wait long.
pub(crate) async fn connect(builder: ClientBuilder, servers: &str) -> Result<Client, Box<dyn Error>> {
    let seconds = CONNECT_TIMEOUT.as_secs();
    let late = format!(
        "{servers} has not answered within {seconds} s; is the address correct, and is there a quorum? If the servers require \
         a secret, use --secret-file"
    );
    match timeout(CONNECT_TIMEOUT, builder).await.map_err(|_| late)? {
        Err(error @ ConnectError::NotQuorate { .. }) => {
            Err(format!("{error}. If the servers require a secret, use --secret-file").into())
        }
        connected => Ok(connected?),
    }
}

fn report(result: Result<String, Box<dyn Error>>) -> ExitCode {
    match result {
        Ok(summary) => {
            errln!("{summary}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            errln!("quorate: {error}");
            ExitCode::FAILURE
        }
    }
}
