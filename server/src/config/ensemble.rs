use std::collections::BTreeMap;
use std::sync::Arc;

use quorate::peer::{Ensemble, EnsembleError};
use quorate::types::{ServerId, ServerLine};

use super::server_settings::EnsembleServer;
use super::settings::Settings;
use super::{Entry, Problem, Properties};

/// Parses the `server.*`, `group.*` and `weight.*` keys, from the settings or from the dynamic configuration file.
///
/// Also returns whether this is a single server that runs standalone.
pub(super) fn parse_ensemble(
    settings: &mut Settings,
    dynamic: Option<&Properties>,
) -> (BTreeMap<u64, EnsembleServer>, bool) {
    let mut families = ["server", "group", "weight"].map(|family| settings.family(family));
    if let Some(dynamic) = dynamic {
        for (_, entry) in families.iter().flatten() {
            let fix = "move it to the file that dynamicConfigFile names, or remove dynamicConfigFile";
            settings.problem(Problem::at(entry, "it must be in the dynamic configuration file", fix));
        }
        if let Err(problem) = member_entries(dynamic) {
            settings.problem(problem);
        }
        let mut dynamic = Settings::new(settings.file(), dynamic);
        families = ["server", "group", "weight"].map(|family| dynamic.family(family));
        // Without this, a file that was cut short would make a member of an ensemble run alone.
        if let ([lines, ..], Some(entry)) = (&families, settings.entry("dynamicConfigFile"))
            && lines.is_empty()
        {
            let fix =
                "restore the `server.` lines in that file, or remove dynamicConfigFile to run standalone";
            settings.problem(Problem::at(&entry, "that file lists no server", fix));
        }
        // Accept and ignore the `version` line that ZooKeeper writes. In quorate, the version is in the replicated
        // state.
        dynamic.entry("version");
        settings.include(dynamic);
    }
    let [lines, groups, weights] = families;
    let mut servers = servers(settings, lines);
    set_weights(settings, &mut servers, weights);
    set_groups(settings, &mut servers, groups);
    let standalone = check_size(settings, &servers);
    (servers, standalone)
}

/// Returns the `server.`, `group.` and `weight.` entries of a dynamic configuration file.
///
/// # Errors
///
/// Returns the first other key, apart from `version`. It may be a mistyped server, without which the list would be too short.
pub(crate) fn member_entries(dynamic: &Properties) -> Result<Vec<&Entry>, Problem> {
    let entries = dynamic.entries().iter().filter(|entry| entry.key != "version");
    let check = |entry: &'_ Entry| match entry.key.split_once('.') {
        Some(("server" | "group" | "weight", _)) => Ok(()),
        _ => Err(Problem::at(
            entry,
            "this is no key of a list of members",
            "write server.N, group.N or weight.N, or remove the line",
        )),
    };
    entries.map(|entry| check(entry).map(|()| entry)).collect()
}

fn servers(settings: &mut Settings, lines: Vec<(String, Entry)>) -> BTreeMap<u64, EnsembleServer> {
    let mut servers: BTreeMap<u64, EnsembleServer> = BTreeMap::new();
    for (id, entry) in lines {
        let Some(id) = server_id(settings, &id, &entry) else { continue };
        // ZooKeeper 3.10 allows a secure client port after a second semicolon.
        let (line, secure) = entry
            .value
            .match_indices(';')
            .nth(1)
            .map_or((&*entry.value, ";"), |(at, _)| entry.value.split_at(at));
        if secure != ";" && settings.entry("secureClientPort").is_none() {
            let fix =
                format!("write secureClientPort={}", secure.rsplit([';', ':']).next().unwrap_or_default());
            settings.problem(Problem::at(
                &entry,
                "quorate does not read the secure client port from this line",
                fix,
            ));
        }
        let line = match line.trim_end_matches(';').parse::<ServerLine>() {
            Ok(line) => line,
            Err(error) => {
                let fix = format!("write server.{id}=host:2888:3888, followed by :observer for an observer");
                settings.problem(Problem::at(&entry, error, fix));
                continue;
            }
        };
        if line.more_addresses {
            settings.warn(&entry, "only the first address is used");
        }
        if let Some((other, _)) = servers.iter().find(|(_, server)| server.line.quorum == line.quorum) {
            let error = format!("server {other} has the same host and quorum port");
            settings.problem(Problem::at(&entry, error, "give each server its own address"));
        }
        let server = EnsembleServer { line, weight: 1, group: 0 };
        if servers.insert(id, server).is_some() {
            settings.problem(Problem::at(
                &entry,
                format!("server {id} is defined twice"),
                "give each server its own id",
            ));
        }
    }
    servers
}

fn server_id(settings: &mut Settings, id: &str, entry: &Entry) -> Option<u64> {
    let parsed = id.parse::<i64>().ok().and_then(|id| u64::try_from(id).ok());
    if parsed.is_none() {
        let fix = "write the number from the server's myid file, such as server.1=…";
        settings.problem(Problem::at(entry, format!("`{id}` is not a server id"), fix));
    }
    parsed
}

fn set_weights(
    settings: &mut Settings,
    servers: &mut BTreeMap<u64, EnsembleServer>,
    weights: Vec<(String, Entry)>,
) {
    for (id, entry) in weights {
        let Some(id) = server_id(settings, &id, &entry) else { continue };
        let Some(server) = servers.get_mut(&id) else {
            settings.problem(Problem::at(
                &entry,
                format!("there is no server.{id}"),
                "remove the line, or add the server",
            ));
            continue;
        };
        match entry.value.parse() {
            Ok(weight) => server.weight = weight,
            Err(_) => {
                settings.problem(Problem::at(
                    &entry,
                    "not a weight",
                    "write a whole number, 0 or larger, such as 1",
                ));
            }
        }
    }
}

/// Puts the voters into their groups. The groups are numbered from 1 in the order of their keys, whatever the keys are.
/// Ensembles have stored these numbers.
fn set_groups(
    settings: &mut Settings,
    servers: &mut BTreeMap<u64, EnsembleServer>,
    entries: Vec<(String, Entry)>,
) {
    let Some((_, first)) = entries.first() else { return };
    let mut groups: Vec<(u32, Vec<ServerId>)> = Vec::new();
    for (number, (_, entry)) in (1..).zip(&entries) {
        let ids = entry.value.split(':').filter_map(|id| server_id(settings, id.trim(), entry));
        groups.push((number, ids.map(ServerId::new).collect()));
    }
    let with_role = |observer| {
        servers
            .iter()
            .filter(move |(_, server)| server.line.observer == observer)
            .map(|(id, _)| ServerId::new(*id))
    };
    let ungrouped = Ensemble::majority(with_role(false)).with_observers(with_role(true));
    let listing = |server| {
        let found = entries.iter().zip(&groups).rfind(|(_, (_, servers))| servers.contains(&server));
        found.map_or(first, |((_, entry), _)| entry)
    };
    let problem = match ungrouped.with_groups(groups.clone()) {
        Ok(ensemble) => {
            for (server, (_, member)) in servers.values_mut().zip(ensemble.members()) {
                server.group = member.group;
            }
            return;
        }
        Err(EnsembleError::Unknown(id)) => Problem::at(
            listing(id),
            format!("there is no server.{id}"),
            "add the server, or remove it from the group",
        ),
        Err(EnsembleError::TwoGroups(id)) => Problem::at(
            listing(id),
            format!("server {id} is in two groups"),
            "put each server into one group",
        ),
        Err(EnsembleError::NoGroup(id)) => Problem::at(
            first,
            format!("server {id} votes but is not in a group"),
            "put each voting server into a group",
        ),
        Err(error) => Problem::at(first, error.to_string(), "correct the groups"),
    };
    settings.problem(problem);
}

/// Checks the number of servers as ZooKeeper does. Returns whether this is a single server that runs standalone.
fn check_size(settings: &mut Settings, servers: &BTreeMap<u64, EnsembleServer>) -> bool {
    let standalone_enabled = settings.flag("standaloneEnabled").unwrap_or(true);
    let voters = servers.values().filter(|server| !server.line.observer).count();
    let file = Arc::clone(settings.file());
    if servers.is_empty() {
        return true;
    }
    if voters == 0 {
        settings.problem(Problem::missing(
            &file,
            "all servers are observers",
            "let at least one server vote: write its line without :observer",
        ));
    } else if voters == 1 && servers.len() > 1 && standalone_enabled {
        settings.problem(Problem::missing(
            &file,
            "there are observers, but only one voting server",
            "let more servers vote, or write standaloneEnabled=false",
        ));
    } else if voters == 1 && standalone_enabled {
        settings.warn_file("there is only one server, so it runs standalone");
        return true;
    } else if voters == 2 {
        settings.warn_file(
            "with two voting servers, the ensemble stops if either fails; use three to tolerate one failure",
        );
    } else if voters > 2 && voters.is_multiple_of(2) {
        settings.warn_file(format!(
            "{voters} voting servers tolerate the same number of failures as {} voting servers; use an odd number",
            voters - 1
        ));
    }
    false
}
