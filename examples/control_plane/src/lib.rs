//! A control plane that keeps deployments, and makes an orchestrator run them. `examples/control_plane/README.md` explains it.

mod api;
pub mod controller;
pub mod replica;
pub mod store;

tonic::include_proto!("plane");
