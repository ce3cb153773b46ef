//! Changes the members as the manual advises: with the commands of the program, which may be repeated.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::clients::Clients;
use crate::ensemble::{Ensemble, MIN_MEMBERS};
use crate::network::Machine;
use crate::sandbox::FILES;
use crate::schedule::{Change, Target};
use crate::system::{Outcome, until};

/// A change of the members that has begun.
pub struct MemberChange {
    /// The arguments of `quorate`, without the configuration file.
    pub arguments: Vec<String>,
    leaving: Option<u64>,
    command: Child,
}

impl MemberChange {
    /// Starts the new server, if there is one, and the command. Makes another change if the ensemble would be too small or too large.
    pub fn begin(ensemble: &mut Ensemble, change: Change, target: Target) -> Outcome<Self> {
        let change = match (change, ensemble.servers.len()) {
            (Change::Remove, MIN_MEMBERS) => Change::Replace,
            (_, members) if members == Machine::ALL.len() => Change::Remove,
            _ => change,
        };
        let leaving = if change == Change::Join { None } else { ensemble.ids(target).first().copied() };
        let mut arguments = vec![format!("{change:?}").to_lowercase()];
        arguments.extend(leaving.map(|id| id.to_string()));
        if change != Change::Remove {
            let id = ensemble.install()?;
            let lines = member_lines(ensemble, leaving);
            let program = ensemble.program.clone();
            for server in ensemble.select(&[id]) {
                server.configure(&lines)?;
                server.start(&program)?;
                arguments.push(server.line());
            }
        }
        let command = spawn(ensemble, &arguments, leaving)?;
        Ok(Self { arguments, leaving, command })
    }

    /// Repeats the command until the members have changed. Then updates all files, and uninstalls the server that has left.
    pub fn finish(
        mut self,
        ensemble: &mut Ensemble,
        clients: &Clients,
        may_stop: impl Fn(u64, &str) -> bool,
    ) -> Outcome {
        let wanted = ids_in(&ensemble.lines(self.leaving));
        until(&format!("`{}` has changed the members", self.arguments.join(" ")), || {
            ensemble.restart(&may_stop)?;
            if self.command.try_wait()?.is_none() {
                return Ok(None);
            }
            match clients.members().map(|text| ids_in(&text)) {
                Some(members) if members == wanted => return Ok(Some(())),
                Some(_) => self.command = spawn(ensemble, &self.arguments, self.leaving)?,
                None => {}
            }
            Ok(None)
        })?;
        if let Some(index) = ensemble.servers.iter().position(|server| Some(server.id) == self.leaving) {
            ensemble.servers.remove(index).uninstall()?;
        }
        let lines = member_lines(ensemble, None);
        ensemble.servers.iter().try_for_each(|server| server.configure(&lines))
    }
}

fn member_lines(ensemble: &Ensemble, leaving: Option<u64>) -> String {
    ensemble.lines(leaving) + "db.autocreate=false\n"
}

/// Starts the command on the oldest member that stays.
fn spawn(ensemble: &Ensemble, arguments: &[String], leaving: Option<u64>) -> Outcome<Child> {
    let server =
        ensemble.servers.iter().find(|server| Some(server.id) != leaving).ok_or("no member stays")?;
    let log = File::options().create(true).append(true).open(Path::new(FILES).join("commands.log"))?;
    let mut command = server.machine.command(&ensemble.program);
    command.args(&arguments[..1]).arg(server.process.config_file()).args(&arguments[1..]);
    Ok(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?)
}

/// Returns the sorted ids of the `server.` lines in a text.
fn ids_in(text: &str) -> Vec<u64> {
    let id = |line: &str| line.strip_prefix("server.")?.split_once('=')?.0.parse().ok();
    let mut ids: Vec<_> = text.lines().filter_map(id).collect();
    ids.sort_unstable();
    ids
}
