//! The job that chooses the leader. It runs on one broker at a time.

use std::collections::BTreeMap;

use quorate::recipes::{Group, GroupMember, RecipeError, Term};
use quorate::service::BoxError;
use quorate::{Client, ErrorCode, ExpectedVersion};

use crate::partition::{BROKERS, Broker, Leader, PARTITION, Partition};

pub async fn run(client: Client, term: Term) -> Result<(), BoxError> {
    let mut members = Group::new(&client, BROKERS)?.members();
    loop {
        let (partition, changed) = Partition::watch(&client).await?;
        if let Some(next) = elect(&partition, members.current().await?)? {
            let (data, version) = (next.encode()?, ExpectedVersion::Exactly(partition.version));
            match term.write(|multi| multi.set(PARTITION, data, version)).await {
                // The old leader has just changed the in-sync set, so the choice may be wrong.
                Err(RecipeError::Client(error)) if error.is(ErrorCode::BadVersion) => {}
                written => drop(written?),
            }
        }
        tokio::select! {
            biased;
            changed = changed => drop(changed?),
            changed = members.changed() => drop(changed?),
        }
    }
}

/// Returns the next epoch, if the leader is gone and a broker that is in sync can replace it.
fn elect(partition: &Partition, members: &[GroupMember]) -> Result<Option<Partition>, BoxError> {
    // After a restart, a broker's old session lives for a while. Its later membership replaces the earlier one.
    let mut running = BTreeMap::new();
    for member in members {
        let broker: Broker = member.json()?;
        running.insert(broker.id, Leader { broker, joined: member.joined.as_u64() });
    }
    if running.values().any(|candidate| partition.leader.as_ref() == Some(candidate)) {
        return Ok(None);
    }
    let mut candidates = Vec::from_iter(running.into_values());
    candidates.retain(|candidate| partition.epoch == 0 || partition.in_sync.contains(&candidate.broker.id));
    let Some(leader) = candidates.into_iter().min_by_key(|candidate| candidate.joined) else {
        return Ok(None);
    };
    let mut next = partition.clone();
    next.epoch += 1;
    next.in_sync.insert(leader.broker.id);
    next.leader = Some(leader);
    Ok(Some(next))
}
