use std::mem::size_of;

use crate::peer::{Answer, Delivery, Reply};
use crate::types::{Acl, ErrorCode, Identity, NodeChange, ReadResult, WatchEvent, WriteResult, ZnodePath};

/// Returns how many bytes of memory a waiting delivery uses, including its entry in the queue. Never returns 0.
///
/// The data of nodes is not counted, because it is shared with the tree. A path counts in every delivery that contains it.
pub(super) fn delivery_size(delivery: &Delivery) -> usize {
    let more = match delivery {
        Delivery::Reply(Reply { result: Ok(answer), .. }) => answer_size(answer),
        Delivery::Watch(event) => return event_size(event),
        Delivery::Reply(Reply { result: Err(_), .. }) | Delivery::Connected(_) | Delivery::Closed(_) => 0,
    };
    size_of::<Delivery>().saturating_add(more)
}

/// Returns how many bytes of memory a waiting event uses.
pub(super) fn event_size(event: &WatchEvent) -> usize {
    size_of::<WatchEvent>() + event.path.as_str().len()
}

fn answer_size(answer: &Answer) -> usize {
    match answer {
        Answer::Written(written) => written_size(written),
        Answer::Found(found) => found_size(found),
        Answer::Identities(identities) => identities.iter().map(identity_size).sum(),
        Answer::Resumed { missed } => missed.iter().map(event_size).sum(),
        Answer::Entries(page) => {
            page.entries.iter().map(|entry| size_of_val(entry) + entry.name.len() + entry.data.len()).sum()
        }
        Answer::Changes(page) => page.changes.iter().map(change_size).sum(),
        Answer::ChangedNodes(nodes) => nodes.iter().map(changed_node_size).sum(),
        Answer::Machine(answer) => answer.bytes.len(),
        Answer::Done | Answer::Compacted { .. } => 0,
    }
}

fn change_size(change: &NodeChange) -> usize {
    size_of_val(change) + change.path.as_str().len() + change.data.as_ref().map_or_default(|data| data.len())
}

fn changed_node_size(node @ (path, found): &(ZnodePath, Result<ReadResult, ErrorCode>)) -> usize {
    size_of_val(node) + path.as_str().len() + found.as_ref().map_or_default(found_size)
}

fn written_size(written: &WriteResult) -> usize {
    match written {
        WriteResult::Created { path, .. } => path.as_str().len(),
        WriteResult::Multi(all) => all.iter().map(|one| size_of::<WriteResult>() + written_size(one)).sum(),
        WriteResult::Replied(reply) => reply.bytes.len(),
        WriteResult::Deleted
        | WriteResult::TreeDeleted { .. }
        | WriteResult::DataSet(_)
        | WriteResult::AclSet(_)
        | WriteResult::Checked => 0,
    }
}

fn found_size(found: &ReadResult) -> usize {
    match found {
        // The list is counted although it is shared with the tree, because the tree may replace its list while this
        // delivery waits.
        ReadResult::Children { names, .. } => names.encoded_len(),
        ReadResult::ChildrenPage { names, .. } => {
            names.iter().map(|name| size_of::<Box<str>>() + name.len()).sum()
        }
        ReadResult::Ephemerals(paths) => {
            paths.iter().map(|path| size_of::<ZnodePath>() + path.as_str().len()).sum()
        }
        ReadResult::Multi(all) => {
            let one = |result: &Result<ReadResult, ErrorCode>| {
                size_of::<Result<ReadResult, ErrorCode>>() + result.as_ref().map_or_default(found_size)
            };
            all.iter().map(one).sum()
        }
        ReadResult::Acl { acl, .. } => acl_size(acl),
        ReadResult::Data { .. } | ReadResult::Stat(_) | ReadResult::Count(_) => 0,
    }
}

/// Returns the size of the whole ACL. The ACL is not always shared with the tree: hiding its password hashes requires a copy.
fn acl_size(acl: &Acl) -> usize {
    acl.entries().iter().map(|entry| size_of_val(entry) + identity_size(&entry.identity)).sum()
}

fn identity_size(identity: &Identity) -> usize {
    size_of::<Identity>() + identity.scheme.len() + identity.id.len()
}
