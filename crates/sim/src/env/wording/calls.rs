//! Describes calls and their results in the words of the client's API.

use quorate::peer::{Answer, ReadLevel, Request, WatchRequest};
use quorate::types::{
    Condition, ExpectedVersion, Lifetime, Query, Read, ReadResult, Stat, Write, WriteResult,
};

use super::values::{VALUE_LEN, describe_value, shortened};

/// How many items of a list are shown.
const ITEMS: usize = 4;

pub(crate) fn describe_request(request: &Request) -> String {
    let level = |level: &ReadLevel| match level {
        ReadLevel::Session => "",
        ReadLevel::Local => ", local",
        ReadLevel::Linearizable => ", linearizable",
    };
    match request {
        Request::Write { write, .. } => describe_write(write, &|_| None, 0),
        Request::ConditionalWrite(it) => describe_write(&it.write, &|index| it.conditions.of(index), 0),
        Request::Read { read, level: chosen, watch } => {
            format!("{}{}{}", describe_read(read), level(chosen), if *watch { ", with a watch" } else { "" })
        }
        Request::Query(Query::Machine { path, query }, chosen) => {
            format!("query {path} {}{}", describe_value(query), level(chosen))
        }
        Request::Query(Query::Entries { path, .. }, chosen) => format!("entries {path}{}", level(chosen)),
        Request::Watch(WatchRequest::Add { path, .. }) => format!("watch {path}"),
        Request::Sync => "sync".to_owned(),
        Request::CloseSession => "close".to_owned(),
        other => shortened(&format!("{other:?}")),
    }
}

pub(crate) fn describe_answer(answer: &Answer) -> String {
    match answer {
        Answer::Written(result) => describe_result(result),
        Answer::Found(ReadResult::Data { data, stat }) => {
            format!("{}, {}", text(data.as_deref()), describe_stat(stat))
        }
        Answer::Found(ReadResult::Stat(stat)) => describe_stat(stat),
        Answer::Found(ReadResult::Children { names, .. }) => list(names.iter().map(str::to_owned)),
        Answer::Found(ReadResult::ChildrenPage { names, .. }) => list(names.iter().map(ToString::to_string)),
        Answer::Machine(encoded) => describe_value(&encoded.bytes),
        _ => "ok".to_owned(),
    }
}

/// Returns whether a text from [`describe_request`] is that of a call that changes nothing.
pub(crate) fn is_read(text: &str) -> bool {
    let verb = text.split(' ').next().unwrap_or_default();
    ["get", "exists", "children", "read", "entries", "query", "watch", "sync"].contains(&verb)
        || verb.starts_with("Query(")
        || verb.starts_with("Watch(")
}

/// Returns a text without the words that have digits, which change from run to run.
pub(crate) fn shape_of(text: &str) -> String {
    text.split_inclusive(|it: char| !it.is_alphanumeric())
        .filter(|word| !word.contains(char::is_numeric))
        .collect()
}

fn describe_write(write: &Write, condition_of: &dyn Fn(usize) -> Option<Condition>, index: usize) -> String {
    let condition = condition_of(index);
    let only_if = |expected: &ExpectedVersion| match (expected, condition) {
        (ExpectedVersion::Exactly(version), _) => format!(" if version {version}"),
        (_, Some(condition)) => format!(" if {condition:?}"),
        _ => String::new(),
    };
    match write {
        Write::Create { path, data, mode, .. } => {
            let verb = if condition == Some(Condition::OrReplace) { "put" } else { "create" };
            let lifetime = match mode.lifetime {
                Lifetime::Persistent => String::new(),
                other => format!(", {other:?}").to_lowercase(),
            };
            format!(
                "{verb} {path} {}{lifetime}{}",
                text(data.as_deref()),
                if mode.sequential { ", sequential" } else { "" }
            )
        }
        Write::SetData { path, data: Some(command), .. } if condition == Some(Condition::Command) => {
            format!("send {path} {}", describe_value(command))
        }
        Write::SetData { path, data, expected } => {
            format!("set {path} {}{}", text(data.as_deref()), only_if(expected))
        }
        Write::Delete { path, expected } => format!("delete {path}{}", only_if(expected)),
        Write::DeleteTree { path, .. } => format!("delete_tree {path}"),
        Write::SetAcl { path, expected, .. } => format!("set_acl {path}{}", only_if(expected)),
        Write::Check { path, expected } => format!("check {path}{}", only_if(expected)),
        Write::Multi(writes) => {
            format!(
                "multi {}",
                list(writes.iter().enumerate().map(|(index, it)| describe_write(it, condition_of, index)))
            )
        }
    }
}

fn describe_read(read: &Read) -> String {
    match read {
        Read::Get { path } => format!("get {path}"),
        Read::Exists { path } => format!("exists {path}"),
        Read::Children { path } | Read::ChildrenPage { path, .. } => format!("children {path}"),
        Read::Multi(reads) => format!("read {}", list(reads.iter().map(describe_read))),
        other => shortened(&format!("{other:?}")),
    }
}

fn describe_result(result: &WriteResult) -> String {
    match result {
        WriteResult::Created { path, .. } => format!("created {path}"),
        WriteResult::DataSet(stat) => describe_stat(stat),
        WriteResult::Replied(encoded) => describe_value(&encoded.bytes),
        WriteResult::Multi(results) => list(results.iter().map(describe_result)),
        _ => "ok".to_owned(),
    }
}

fn describe_stat(Stat { version, ephemeral_owner, .. }: &Stat) -> String {
    match ephemeral_owner.as_u64() {
        0 => format!("version {version}"),
        _ => format!("version {version}, of session {ephemeral_owner}"),
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    let mut shown: Vec<_> = items.take(ITEMS + 1).collect();
    for rest in shown.iter_mut().skip(ITEMS) {
        *rest = "…".to_owned();
    }
    format!("[{}]", shown.join("; "))
}

fn text(data: Option<&[u8]>) -> String {
    let data = data.unwrap_or_default();
    format!("{:?}", shortened(&String::from_utf8_lossy(data.get(..VALUE_LEN * 5).unwrap_or(data))))
}
