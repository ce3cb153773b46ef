//! Checks that act on a world: they heal it, write to it or read its disks.
//!
//! | part | contents |
//! |---|---|
//! | `liveness` | the progress that a healed quorum must make |
//! | `kept_writes` | each write on a disk is served or kept aside |

mod kept_writes;
mod liveness;
