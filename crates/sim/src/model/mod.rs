//! Model checking: explores all behaviours of the production state machines within stated bounds, not just a random sample.
//!
//! [`ElectionBounds`], [`ZabBounds`] and [`PeerBounds`] limit how many servers, faults, deadlines and so on there are.
//! [`check`](ZabBounds::check) visits every state that servers and network can reach within these limits, breadth first.
//! The servers are the production [`Election`](quorate::election::Election), [`Zab`](quorate::zab::Zab) and
//! [`Peer`](quorate::peer::Peer), which combines election and ZAB with the tree and sessions. Only their surroundings are
//! modelled: time is a deadline that may pass at any step, a disk is its content and its pending writes, a network is the
//! messages in flight.
//!
//! Two things keep the search small:
//!
//! * After each step, the clock of an `Election` or a `Zab` is reset to one fixed instant, so states that differ only in time are
//!   equal. The clock of a `Peer` is not reset, so that model limits how often time advances.
//! * Each distinct state of a single server is interned. A state of the world is then a short list of indices, and each
//!   step of a server is computed once and cached.
//!
//! From every state, the search also continues without faults and checks that the servers recover: they must reach one
//! leader and, in the ZAB model, one history. (The peer model needs no such extra run: its normal search continues
//! until the servers have recovered.)
//!
//! ```
//! use quorate_sim::model::ZabBounds;
//!
//! let report = ZabBounds { proposals: 1, ..ZabBounds::new(3) }.check();
//! assert!(report.complete && report.violation.is_none());
//! ```

// Layer 5. It tests quorate itself, and uses no world.
//
// | part | contents |
// |---|---|
// | `search`, `seen`, `intern` | the search, and the states that it has visited |
// | `election`, `voter` | the model of the election, and one server in it |
// | `zab`, `zab_bounds`, `replica`, `links`, `voter_lists`, `reduce` | the model of ZAB, one server in it, and the steps that the search skips |
// | `peer`, `process` | the model of whole peers, and one server in it |
// | `ghost` | the committed history that all servers must agree with |

// | file | contents |
// |---|---|
// | `search`, `seen`, `intern` | the search; visited states; interning of server states |
// | `election`, `voter` | elections: bounds and properties; one server |
// | `zab_bounds`, `zab`, `replica`, `ghost` | ZAB: bounds and properties; one server and its disk; history variables |
// | `peer`, `process` | whole peers: bounds and properties; one server and its disk |
// | `reduce`, `links` | ZAB: what the search may skip |
// | `voter_lists` | ZAB and peers: the voters before and after a change |

mod election;
mod ghost;
mod intern;
mod links;
mod peer;
mod process;
mod reduce;
mod replica;
mod search;
mod seen;
mod voter;
mod voter_lists;
mod zab;
mod zab_bounds;

pub use election::ElectionBounds;
pub use peer::PeerBounds;
pub use process::PeerFlaw;
pub use replica::ZabFlaw;
pub use search::{ModelReport, ModelViolation};
pub use voter::ElectionFlaw;
pub use zab_bounds::ZabBounds;
