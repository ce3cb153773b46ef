use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::TempDir;

use super::support::options;
use quorate::storage::conformance::{self, Harness};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage};
use quorate::types::SeededRng;
use quorate_sim::disk::{DiskFault, DiskLoss, OperationKind, SimDisk};

/// A simulated disk whose power is cut at every restart.
struct OnSimDisk {
    disk: SimDisk,
    rng: Mutex<SeededRng>,
    loss: DiskLoss,
    options: FileStorageOptions,
}

impl Harness for OnSimDisk {
    fn open(&self) -> Box<dyn Storage> {
        Box::new(FileStorage::open_inline(Arc::new(self.disk.clone()), self.options.clone()).unwrap())
    }

    fn power_cut(&self) {
        self.disk.power_loss(&mut self.rng.lock(), self.loss);
    }

    fn cut_power_while_open(&self) -> bool {
        self.power_cut();
        true
    }

    fn set_failing(&self, is_failing: bool) -> bool {
        self.disk.clear_faults();
        if is_failing {
            self.disk.fail_next(&[OperationKind::Write], DiskFault::Error);
        }
        true
    }
}

#[test]
fn file_storage_passes_the_conformance_suite_with_power_cuts() {
    for loss in [DiskLoss::Ordered, DiskLoss::Adversarial] {
        for (seed, segment_len) in [(1, 4096), (2, 4096), (3, 1 << 20)] {
            conformance::check(&|| {
                Box::new(OnSimDisk {
                    disk: SimDisk::new(),
                    rng: Mutex::new(SeededRng::seed_from_u64(seed)),
                    loss,
                    options: FileStorageOptions {
                        segment_len,
                        if_empty: IfEmpty::SyncBeforeVoting,
                        ..options()
                    },
                })
            });
        }
    }
}

/// A real directory, and a storage with threads.
struct OnDirectory(TempDir);

impl Harness for OnDirectory {
    fn open(&self) -> Box<dyn Storage> {
        let options = FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, ..options() };
        Box::new(FileStorage::open(self.0.path(), options).unwrap())
    }
}

#[test]
fn file_storage_passes_the_conformance_suite_in_a_real_directory() {
    conformance::check(&|| Box::new(OnDirectory(TempDir::new().unwrap())));
}
