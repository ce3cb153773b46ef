//! Autopilots without servers, on a network with random delays. `tests/simulation/hosts` has the tests with servers.

mod formats;
mod founding;
mod net;
