//! The durable storage on simulated disks that fail, lose power, or flip bits.

mod support;

mod conformance;
mod descriptors;
mod flips;
mod format;
mod format_1;
mod history;
mod large_start;
mod new_ensemble;
mod properties;
mod reserve;
mod scenarios_disk;
mod scenarios_sync;
mod sweep;
mod threads;
mod unchecked;
