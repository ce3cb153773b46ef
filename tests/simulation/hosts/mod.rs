//! A service in the simulator: hosts, the replicas that run on them, and its own machines.

mod backlogs;
mod chroots;
mod deployments;
mod dials;
mod expiry;
mod fleets;
mod http_drain;
mod interrupted_restore;
mod longer_tick;
mod machines;
mod mistakes;
mod moves;
mod neighbours;
mod previous_session;
mod random_worlds;
mod replicas;
mod secrets;
mod service;
mod service_faults;
mod settings;
mod slow_links;
mod stop_together;
mod support;
mod surroundings;
mod tokio_code;
