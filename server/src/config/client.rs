//! The file of `quorate shell -client-configuration`: the properties of ZooKeeper's Java client.

use std::path::{Path, PathBuf};

use super::login::JAAS;
use super::settings::Settings;
use super::stores::{self, Store, Stores};
use super::{InvalidConfig, Problem, Properties};

pub(crate) struct ClientSettings {
    /// The authorities of the servers, if the client uses TLS.
    pub(crate) trusted: Option<Store>,
    pub(crate) own: Option<Stores>,
    /// The JAAS file, and the name of its section.
    pub(crate) jaas: Option<(PathBuf, String)>,
}

impl ClientSettings {
    /// Ignores the properties that only tune Java's client.
    pub(crate) fn parse(file: &Path, properties: &Properties) -> Result<Self, InvalidConfig> {
        let settings = &mut Settings::new(&file.display().to_string(), properties);
        let secure = settings.enabled("zookeeper.client.secure");
        let trusted = stores::store(settings, "zookeeper.ssl.trustStore".to_owned());
        let own = stores::parse(settings, "zookeeper.ssl");
        if let (Some(entry), None) = (&secure, &trusted) {
            let fix = "write zookeeper.ssl.trustStore.location=/path/ca.pem";
            settings.problem(Problem::at(entry, "there are no CA certificates to verify the servers", fix));
        }
        let section = settings.text("zookeeper.sasl.clientconfig").unwrap_or_else(|| "Client".to_owned());
        let jaas = match settings.text(JAAS) {
            Some(file) if settings.flag("zookeeper.sasl.client") != Some(false) => Some(file),
            _ => None,
        };
        settings.problems()?;
        Ok(Self { trusted: secure.and(trusted), own, jaas: jaas.map(|file| (file.into(), section)) })
    }
}
