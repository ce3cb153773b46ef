//! The names that the release e7dac91 had for today's items, so that its programs compile. Nothing in this crate uses them.
//!
//! Each module here is re-exported by the module of the same name. A renamed variant is a constant or a function.
#![expect(non_snake_case, non_upper_case_globals, reason = "constants and functions stand in for variants")]

mod admin {
    use std::sync::Arc;

    use crate::admin::Admin;

    #[doc(hidden)]
    impl Admin {
        #[deprecated = "use `record_history`"]
        pub async fn look(self: Arc<Self>) {
            self.record_history().await;
        }
    }
}

pub(crate) mod config {
    use crate::config::{DataDirState, InvalidConfig, PeerSecurity, Problem, ServerPlan};

    #[deprecated = "use `DataDirState`"]
    pub type Found = DataDirState;
    #[deprecated = "use `ServerPlan`"]
    pub type Plan = ServerPlan;
    #[deprecated = "use `InvalidConfig`"]
    pub type Refused = InvalidConfig;

    #[deprecated = "use `InvalidConfig`"]
    pub fn Refused(problems: Vec<Problem>) -> InvalidConfig {
        InvalidConfig(problems)
    }

    #[doc(hidden)]
    impl PeerSecurity {
        #[deprecated = "use `Unspecified`"]
        pub const Unsaid: Self = Self::Unspecified;
    }
}

pub(crate) mod process {
    use std::time::Duration;

    use crate::process::{WordError, send_four_letter_word};

    #[deprecated = "use `send_four_letter_word`"]
    pub async fn ask(host: &str, port: u16, word: &str, limit: Duration) -> Result<String, WordError> {
        send_four_letter_word(host, port, word, limit).await
    }
}

pub(crate) mod run {
    use std::io;
    use std::path::Path;

    use crate::config::InvalidConfig;
    use crate::run::{Holder, LoadedConfig, RunError, RunningServer, find_holder};

    #[deprecated = "use `RunError`"]
    pub type Failure = RunError;
    #[deprecated = "use `LoadedConfig`"]
    pub type Loaded = LoadedConfig;
    #[deprecated = "use `RunningServer`"]
    pub type Server = RunningServer;

    #[deprecated = "use `find_holder`, which also reports a process that is not visible from here"]
    pub fn running(data_dir: &Path) -> io::Result<Option<u32>> {
        match find_holder(data_dir)? {
            Holder::None => Ok(None),
            Holder::Process(id) => Ok(Some(id)),
            // `None` would claim that the directory is free.
            Holder::Invisible => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "a process that is not visible from here uses the directory",
            )),
        }
    }

    #[doc(hidden)]
    impl RunError {
        #[deprecated = "use `EndedUnexpectedly`"]
        pub const Vanished: Self = Self::EndedUnexpectedly;

        #[deprecated = "use `InvalidConfig`"]
        pub fn Refused(problems: InvalidConfig) -> Self {
            Self::InvalidConfig(problems)
        }
    }

    #[doc(hidden)]
    impl RunningServer {
        #[deprecated = "use `wait_for_failure`"]
        pub async fn ended(&mut self) -> RunError {
            self.wait_for_failure().await
        }
    }
}

pub(crate) mod up {
    #[deprecated = "use `UpOptions`"]
    pub type Options = crate::up::UpOptions;
}
