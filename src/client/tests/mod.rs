//! Tests of the client against a scripted server (what it sends, and how it handles the answers), and against a real
//! ensemble.

mod calls;
mod direct;
mod ensemble;
mod heartbeats;
mod one_shots;
mod order;
#[cfg(feature = "tokio-no-provider")]
mod remote;
mod resume;
mod scenarios;
mod sessions;
mod watches;
mod world;
