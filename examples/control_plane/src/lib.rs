//! A control plane that keeps deployments, and makes an orchestrator run them. `docs/guide/control-plane.md` explains it.

mod api;
pub mod controller;
pub mod replica;
pub mod store;

tonic::include_proto!("plane");
