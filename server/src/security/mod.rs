//! Reads the files that the settings for TLS and for log-ins name.

mod jks;
pub(crate) mod login;
pub(crate) mod stores;
