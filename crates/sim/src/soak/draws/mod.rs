//! What a seed adds to the random faults of a case.
//!
//! | part | contents |
//! |---|---|
//! | `ailments` | servers that half work |
//! | `contention` | clients that use recipes |
//! | `maintenance`, `mistakes`, `planning` | what operators do, on purpose or by mistake |
//! | `settings` | the optional settings of servers |

pub(crate) mod ailments;
pub(crate) mod contention;
pub(crate) mod maintenance;
mod mistakes;
mod planning;
mod settings;

pub(crate) use settings::DrawnSettings;
