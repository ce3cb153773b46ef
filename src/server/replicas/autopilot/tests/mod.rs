//! Autopilots without servers, on a network with random delays. `crates/sim/tests/hosts` has the tests with servers.

mod formats;
mod founding;
mod net;
