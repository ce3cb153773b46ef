//! A host sees the same deliveries after a restart, whichever entries its storage has kept in memory.

use bytes::Bytes;
use futures::executor::block_on;

use crate::storage::{MemoryStorage, Storage as _};
use crate::types::{Lineage, Recovered, SeededRng, ServerId, Time, WriteBatch, Zxid};
use crate::zab::{StepDownReason, Zab, ZabConfig, ZabOutput};

/// Runs a lone voter that commits `proposals`, and returns its deliveries. Each read of the log returns one entry.
fn run(
    storage: &MemoryStorage,
    recovered: Recovered,
    proposals: &[&'static str],
) -> Result<Vec<Bytes>, StepDownReason> {
    let id = ServerId::new(1);
    let mut zab =
        Zab::new(ZabConfig::majority(id, [id]), recovered, Lineage::default(), SeededRng::seed_from_u64(1));
    zab.lead(Time::ZERO);
    let mut delivered = Vec::new();
    while let Some(output) = zab.poll_output() {
        match output {
            ZabOutput::Persist { id, op } => {
                block_on(storage.write(WriteBatch { ops: vec![op] })).unwrap();
                zab.handle_persisted(Time::ZERO, id);
            }
            ZabOutput::ReadLog { after, .. } => {
                zab.handle_log_read(Time::ZERO, after, block_on(storage.read_log(after, 1)).unwrap());
            }
            ZabOutput::Established { .. } => {
                for proposal in proposals {
                    zab.propose((*proposal).into()).unwrap();
                }
            }
            ZabOutput::Deliver { zxid, payload } => {
                assert_eq!(zab.delivered(), zxid);
                delivered.push(payload);
            }
            ZabOutput::SteppedDown { reason } => return Err(reason),
            _ => {}
        }
    }
    Ok(delivered)
}

/// Returns a storage with three entries, and a recovery that omits the first two.
fn used_storage() -> (MemoryStorage, Recovered) {
    let storage = MemoryStorage::new();
    run(&storage, block_on(storage.recover()).unwrap(), &["a", "b", "c"]).unwrap();
    let mut recovered = block_on(storage.recover()).unwrap();
    let omitted = recovered.log.drain(..2).next_back().unwrap();
    recovered.committed = omitted.zxid;
    recovered.epoch_ends = vec![omitted.id()];
    (storage, recovered)
}

#[test]
fn entries_that_the_recovery_omits_are_delivered_first() {
    let (storage, recovered) = used_storage();
    assert_eq!(run(&storage, recovered, &["d"]).unwrap(), ["a", "b", "c", "d"]);
}

#[test]
fn server_stops_if_its_storage_lacks_the_omitted_entries() {
    let (_, recovered) = used_storage();
    assert_eq!(run(&MemoryStorage::new(), recovered, &[]), Err(StepDownReason::LogGap(Zxid::ZERO)));
}

#[test]
fn lineage_that_does_not_end_at_the_snapshot_stops_the_server() {
    let (storage, mut recovered) = used_storage();
    let zxid = recovered.prev_log_zxid();
    recovered.snapshot = Some(zxid);
    let reason = run(&storage, recovered, &["d"]).unwrap_err();
    assert_eq!(reason, StepDownReason::WrongLineage(zxid));
    assert!(reason.is_fatal());
}
