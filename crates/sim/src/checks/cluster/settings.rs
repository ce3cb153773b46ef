use quorate::hooks;
use quorate::peer::PeerConfig;

/// The optional settings of a server that change what the checks may expect of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ServerSettings {
    /// See [`PeerConfig::set_keeps_clients_during_election`].
    pub(crate) keeps_clients: bool,
    /// See [`PeerConfig::set_answers_before_local_sync`].
    pub(crate) answers_before_local_sync: bool,
}

impl Default for ServerSettings {
    fn default() -> Self {
        Self { keeps_clients: true, answers_before_local_sync: false }
    }
}

impl ServerSettings {
    pub(crate) const fn of(config: &PeerConfig) -> Self {
        Self {
            keeps_clients: hooks::keeps_clients_during_election(config),
            answers_before_local_sync: hooks::answers_before_local_sync(config),
        }
    }

    pub(crate) fn apply_to(self, config: &mut PeerConfig) {
        config.set_keeps_clients_during_election(self.keeps_clients);
        config.set_answers_before_local_sync(self.answers_before_local_sync);
    }

    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn add_to(self, builder: quorate::ServerBuilder) -> quorate::ServerBuilder {
        builder
            .keep_clients_during_election(self.keeps_clients)
            .answer_before_local_sync(self.answers_before_local_sync)
    }
}
