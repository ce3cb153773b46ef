//! Recipes in simulated worlds: partitions, pauses, lost leaders, expired sessions, and futures that are dropped at every await. A test whose
//! name begins with `rcp_NN` is about a bug that another library had.

mod acls;
mod barriers;
mod config;
mod containers;
mod contention;
mod enqueue;
mod fences;
mod full_disks;
mod groups;
mod guards;
mod keys;
mod leadership;
mod locks;
mod mirror;
mod mixed_locks;
mod queues;
mod registrations;
mod reused_paths;
mod rw_lock;
mod select_loops;
mod semaphore;
mod sessions;
mod several;
mod shard_states;
mod shards;
mod size_limits;
mod speed;
mod support;
mod value;
