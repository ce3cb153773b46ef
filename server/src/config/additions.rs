//! The settings for which [`ZooCfg`] has no fields. That type is released, and cannot gain any.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_zookeeper::DigestAlgorithm;

use super::auth_to_local::Rules;
use super::java::JavaFlags;
use super::properties::{parse_flag, printable};
use super::settings::{Settings, Spelling};
use super::stores::{self, Secret, Stores};
use super::{ClientAuth, Entry, PeerSecurity, Problem, ZooCfg};

/// The classes of `authProvider.` lines whose schemes quorate has.
const PROVIDERS: [&str; 5] = ["Digest", "Ensemble", "IP", "SASL", "X509"];

/// The key for the JAAS file. ZooKeeper has it only as a Java property.
pub(crate) const JAAS: &str = "java.security.auth.login.config";

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Additions {
    /// The TLS of the secure client port, and of the other one if `has_unified_port`.
    pub(crate) client_tls: Option<ClientTlsSettings>,
    pub(crate) has_unified_port: bool,
    pub(crate) peer_stores: Option<Stores>,
    pub(crate) login: LoginSettings,
    pub(crate) admin: AdminSettings,
    pub(crate) audits: bool,
    pub(crate) ignores_quotas: bool,
    /// Whether `reconfigEnabled` is set to false, and not only false by default.
    pub(crate) forbids_reconfig: bool,
    pub(crate) dynamic_file: Option<PathBuf>,
    /// All settings as lines, without their secrets.
    pub(crate) text: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClientTlsSettings {
    pub(crate) stores: Stores,
    pub(crate) client_auth: ClientAuth,
    /// The allowed versions and cipher suites. An empty list allows all.
    pub(crate) protocols: Vec<String>,
    pub(crate) suites: Vec<String>,
}

/// How clients log in.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LoginSettings {
    /// The JAAS file, and the name of its section.
    pub(crate) jaas: Option<(PathBuf, String)>,
    /// The Java properties, to which the JAAS file may refer.
    pub(crate) properties: BTreeMap<String, Secret>,
    /// The line that makes no sense without SASL, if there is one.
    pub(crate) needs_sasl: Option<Entry>,
    pub(crate) super_password: Option<Secret>,
    pub(crate) superusers: Vec<String>,
    pub(crate) required_schemes: Vec<String>,
    pub(crate) keeps_failed_clients: bool,
    pub(crate) removes_host: bool,
    pub(crate) removes_realm: bool,
    /// The text of valid [`Rules`].
    pub(crate) name_rules: Option<String>,
    pub(crate) digest_algorithm: DigestAlgorithm,
    pub(crate) ensemble_names: Vec<String>,
    pub(crate) skips_acls: bool,
}

/// How the admin server is protected.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AdminSettings {
    pub(crate) tls: Option<ClientTlsSettings>,
    pub(crate) forces_https: bool,
    /// The digests of those who may log in. If there are none, nobody has to.
    pub(crate) users: Vec<Secret>,
}

impl Additions {
    /// Returns what a [`ZooCfg`] alone says.
    pub(crate) fn of(cfg: &ZooCfg) -> Self {
        let secure = cfg.clients.secure.as_ref();
        Self {
            client_tls: secure
                .map(|secure| ClientTlsSettings::new(Stores::of(&secure.keys), secure.client_auth)),
            peer_stores: if let PeerSecurity::Tls(files) = &cfg.peers {
                Some(Stores::of(files))
            } else {
                None
            },
            ..Self::default()
        }
    }

    pub(super) fn parse(settings: &mut Settings, cfg: &ZooCfg, java: &JavaFlags) -> Self {
        let (clients, peers) = (stores::parse(settings, "ssl"), stores::parse(settings, "ssl.quorum"));
        let login = login(settings, java);
        let unified = settings.enabled("client.portUnification");
        let (protocols, suites) = (settings.list("ssl.enabledProtocols"), settings.list("ssl.ciphersuites"));
        let client_auth = stores::client_auth(settings);
        let client_tls =
            clients.clone().map(|stores| ClientTlsSettings { stores, client_auth, protocols, suites });
        if let Some(entry) = &unified {
            stores::check_port(settings, entry, clients.as_ref());
        }
        Self {
            client_tls: client_tls.filter(|_| cfg.clients.secure.is_some() || unified.is_some()),
            has_unified_port: unified.is_some(),
            // As in ZooKeeper, the admin server has the certificate for the other servers.
            admin: admin(settings, peers.clone().or(clients), login.digest_algorithm),
            peer_stores: peers.filter(|_| matches!(cfg.peers, PeerSecurity::Tls(_))),
            login,
            audits: settings.enabled("audit.enable").is_some(),
            ignores_quotas: settings.flag("enforceQuota") == Some(false),
            forbids_reconfig: settings.flag("reconfigEnabled") == Some(false),
            dynamic_file: settings.text("dynamicConfigFile").map(PathBuf::from),
            text: settings.lines(),
        }
    }

    /// Returns whether a [`ZooCfg`] loses this key, although [`protect`](Self::protect) does not refuse it.
    pub(super) fn is_only_here(&self, key: &str) -> bool {
        let ends = [".keyLocation", "Store.password", "Store.passwordPath"];
        match key {
            "enforceQuota" => self.ignores_quotas,
            "skipACL" => self.login.skips_acls,
            "ensembleAuthName" | "ssl.ciphersuites" | "ssl.enabledProtocols" | JAAS => true,
            _ => key.starts_with("superUser") || ends.iter().any(|end| key.ends_with(end)),
        }
    }

    /// Returns whether a server would be less protected without these settings.
    pub(super) fn protect(&self) -> bool {
        let Self { login, admin, .. } = self;
        self.audits
            || self.has_unified_port
            || *admin != AdminSettings::default()
            || login.needs_sasl.is_some()
            || login.name_rules.is_some()
            || !login.required_schemes.is_empty()
            || login.digest_algorithm != DigestAlgorithm::Sha1
    }
}

impl ClientTlsSettings {
    fn new(stores: Stores, client_auth: ClientAuth) -> Self {
        Self { stores, client_auth, protocols: Vec::new(), suites: Vec::new() }
    }
}

fn login(settings: &mut Settings, java: &JavaFlags) -> LoginSettings {
    let mut needs_sasl = None;
    for (_, entry) in settings.family("authProvider") {
        let class = entry.value.strip_prefix("org.apache.zookeeper.server.auth.");
        match class
            .and_then(|class| class.strip_suffix("AuthenticationProvider"))
            .filter(|name| PROVIDERS.contains(name))
        {
            Some("SASL") => needs_sasl = Some(entry),
            Some(_) => {}
            None if entry.value.is_empty() => {}
            None => {
                let fix = "use one of the schemes digest, ip, sasl and x509, and remove the line";
                settings.problem(Problem::at(&entry, "quorate cannot run a Java class", fix));
            }
        }
    }
    let mut required_schemes = settings.list("enforce.auth.schemes");
    match settings.enabled("enforce.auth.enabled") {
        Some(entry) if required_schemes.is_empty() => {
            settings.problem(Problem::at(&entry, "no scheme is required", "write enforce.auth.schemes=sasl"));
        }
        Some(entry) => {
            let is_known = |scheme: &&String| ["digest", "ip", "sasl", "x509"].contains(&scheme.as_str());
            if let Some(unknown) = required_schemes.iter().find(|scheme| !is_known(scheme)) {
                let fix = "list some of digest, ip, sasl and x509 in enforce.auth.schemes";
                settings.problem(Problem::at(&entry, format!("there is no scheme {unknown:?}"), fix));
            }
            needs_sasl = required_schemes.contains(&"sasl".to_owned()).then_some(entry).or(needs_sasl);
        }
        None => required_schemes.clear(),
    }
    if let Some(entry) = settings.enabled("sessionRequireClientSASLAuth") {
        (required_schemes, needs_sasl) = (vec!["sasl".to_owned()], Some(entry));
    }
    let section = settings.text("sasl.serverconfig").unwrap_or_else(|| "Server".to_owned());
    let jaas = settings
        .text(JAAS)
        .map(|file| (file.trim_start_matches('=').trim_start_matches("file:").into(), section));
    if let (None, Some(entry)) = (&jaas, &needs_sasl) {
        let fix = format!("write {JAAS}=/path/jaas.conf, or remove the line");
        settings.problem(Problem::at(entry, "there is no JAAS file, so nobody can log in by SASL", fix));
    }
    let super_password = settings.text("SASLAuthenticationProvider.superPassword").map(Secret);
    let others = settings.family("superUser").into_iter().map(|(_, entry)| entry.value);
    LoginSettings {
        jaas,
        properties: java.properties(),
        needs_sasl,
        superusers: others.chain(settings.text("superUser")).filter(|name| !name.is_empty()).collect(),
        super_password,
        required_schemes,
        keeps_failed_clients: settings.relaxed("allowSaslFailedClients", Spelling::AnyCase("true")).is_some(),
        removes_host: settings
            .relaxed("kerberos.removeHostFromPrincipal", Spelling::Exactly("true"))
            .is_some(),
        removes_realm: settings
            .relaxed("kerberos.removeRealmFromPrincipal", Spelling::Exactly("true"))
            .is_some(),
        name_rules: name_rules(settings),
        digest_algorithm: digest_algorithm(settings),
        ensemble_names: settings.list("ensembleAuthName"),
        skips_acls: settings
            .relaxed("skipACL", Spelling::Exactly("yes"))
            .map(|entry| settings.warn(&entry, "every client passes all ACLs"))
            .is_some(),
    }
}

fn name_rules(settings: &mut Settings) -> Option<String> {
    // An earlier release took `false` for no rules.
    let entry =
        settings.entry("security.auth_to_local").filter(|entry| parse_flag(&entry.value) != Some(false))?;
    if let Err(rest) = Rules::parse(&entry.value) {
        let fix = "write DEFAULT, or rules such as RULE:[1:$1@$0](.*@EXAMPLE)s/@.*//";
        settings.problem(Problem::at(
            &entry,
            format!("the rules cannot be read from `{}` on", printable(rest)),
            fix,
        ));
    }
    Some(entry.value)
}

pub(super) fn digest_algorithm(settings: &mut Settings) -> DigestAlgorithm {
    let Some(entry) = settings.entry("DigestAuthenticationProvider.digestAlg") else {
        return DigestAlgorithm::Sha1;
    };
    match &*entry.value.to_ascii_uppercase().replace('-', "") {
        "SHA" | "SHA1" => DigestAlgorithm::Sha1,
        "SHA256" => DigestAlgorithm::Sha256,
        "SHA384" => DigestAlgorithm::Sha384,
        "SHA512" => DigestAlgorithm::Sha512,
        _ => {
            let fix =
                "write SHA1, SHA-256, SHA-384 or SHA-512, and set the ACLs with the scheme digest again";
            settings.problem(Problem::at(&entry, "quorate does not have this hash", fix));
            DigestAlgorithm::Sha1
        }
    }
}

/// Returns whether `text` has the form `user:HASH`. Records a problem otherwise.
pub(super) fn check_digest(
    settings: &mut Settings,
    entry: &Entry,
    text: &str,
    algorithm: DigestAlgorithm,
) -> bool {
    let len = algorithm.identity(":").id.len() - 1;
    let is_hash = |hash: &str| {
        hash.len() == len && hash.chars().all(|c| c.is_ascii_alphanumeric() || "+/=".contains(c))
    };
    let is_digest = text.split_once(':').is_some_and(|(user, hash)| !user.is_empty() && is_hash(hash));
    if !is_digest {
        let hash = format!("{algorithm:?}").to_ascii_lowercase();
        let fix = format!(
            "write NAME:HASH, where HASH is the output of `echo -n NAME:PASSWORD | openssl dgst -binary -{hash} | openssl base64 -A`"
        );
        settings.problem(Problem::at(entry, "not the digest of a user", fix));
    }
    is_digest
}

fn admin(settings: &mut Settings, stores: Option<Stores>, algorithm: DigestAlgorithm) -> AdminSettings {
    let (forced, unified) = (settings.enabled("admin.forceHttps"), settings.enabled("admin.portUnification"));
    let needs_certificate = settings.enabled("admin.needClientAuth");
    let users = settings.list("admin.users");
    if let Some(entry) = settings.entry("admin.users") {
        let _is_valid = users.iter().all(|user| check_digest(settings, &entry, user, algorithm));
    }
    if let Some(entry) = settings.empty("admin.users") {
        settings.problem(Problem::at(&entry, "it names nobody", "write NAME:HASH, or remove the line"));
    }
    let users = users.into_iter().map(Secret).collect();
    if settings.flag("admin.enableServer") == Some(false) {
        return AdminSettings::default();
    }
    let (forces_https, has_tls) = (forced.is_some(), forced.or(unified));
    if let (Some(entry), None) = (&has_tls, &stores) {
        let fix = "write ssl.quorum.keyStore.location=/path/server.pem, or ssl.keyStore.location";
        settings.problem(Problem::at(entry, "there is no certificate for the admin server", fix));
    }
    let has_authorities = stores.as_ref().is_some_and(|stores| stores.trusted.is_some());
    if let Some(entry) = needs_certificate.as_ref().filter(|_| !forces_https || !has_authorities) {
        let fix = "write admin.forceHttps=true, and ssl.quorum.trustStore.location=/path/ca.pem";
        settings.problem(Problem::at(
            entry,
            "certificates cannot be demanded without TLS and its authorities",
            fix,
        ));
    }
    let client_auth = if needs_certificate.is_some() { ClientAuth::Need } else { ClientAuth::None };
    let tls = has_tls.and(stores).map(|stores| ClientTlsSettings::new(stores, client_auth));
    AdminSettings { tls, forces_https, users }
}
