//! The shell's commands: all commands of zkCli 3.8, the options of 3.9 for binary data, and `ls2` and `rmr` from older versions of zkCli.

mod acls;
mod ensemble;
mod nodes;
mod quotas;
mod sessions;
mod watches;

use std::io::Write;
use std::ops::RangeInclusive;

use super::answer::Answer;
use super::client::Client;
use super::error::CommandError;
use super::flags::{Flag, ParsedArgs, switch, valued};

/// A command: its syntax and its function.
pub(super) struct Command {
    pub(super) name: &'static str,
    /// The syntax after the name.
    pub(super) usage: &'static str,
    pub(super) flags: &'static [Flag],
    /// Options of which at most one may be given.
    exclusive: &'static [&'static str],
    /// How many positional arguments it takes.
    args: RangeInclusive<usize>,
    pub(super) action: Action,
}

/// How a command is executed.
pub(super) enum Action {
    /// The shell executes the command itself. No session is needed.
    Local(Local),
    /// The command calls the server in the current session.
    Remote(fn(&mut CommandCall<'_>) -> Result<(), CommandError>),
}

/// A command that needs no session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Local {
    Close,
    Connect,
    Help,
    History,
    PrintWatches,
    Quit,
    Redo,
}

/// One call of a command that uses the session.
pub(super) struct CommandCall<'a> {
    pub(super) name: &'static str,
    pub(super) args: ParsedArgs,
    pub(super) client: &'a Client,
    pub(super) out: Answer<'a>,
    pub(super) err: &'a mut dyn Write,
}

impl Command {
    /// Returns the command with this name.
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|command| command.name == name)
    }

    /// Returns the name and the syntax.
    pub(super) fn usage(&self) -> String {
        format!("{} {}", self.name, self.usage)
    }

    /// Parses and validates the words after the name.
    pub(super) fn parse(&self, words: &[String]) -> Result<ParsedArgs, CommandError> {
        let args = ParsedArgs::parse(self.flags, words)?;
        args.at_most_one(self.exclusive)?;
        if args.arg_count() < *self.args.start() {
            return Err(CommandError::Malformed(self.usage()));
        }
        if let Some(surplus) = args.arg(*self.args.end()) {
            let advice = "Put quotes around a value with spaces, and commas between servers";
            return Err(CommandError::Malformed(format!(
                "Unexpected argument: {surplus}. {advice}.\n{}",
                self.usage()
            )));
        }
        Ok(args)
    }

    /// Returns whether `help` lists the command.
    pub(super) fn is_listed(&self) -> bool {
        !matches!(self.name, "ls2" | "rmr")
    }
}

impl CommandCall<'_> {
    /// Returns the positional argument with this index. Use it only for required arguments: it returns an empty string
    /// for a missing one.
    fn arg(&self, index: usize) -> &str {
        self.args.arg(index).unwrap_or_default()
    }

    /// Returns the number given with an option, or `default` if the option was not given.
    fn number(&self, flag: &str, default: i32) -> Result<i32, CommandError> {
        match self.args.value(flag) {
            None => Ok(default),
            Some(text) => text
                .parse()
                .map_err(|_| CommandError::Malformed(format!("-{flag} argument must be an int value"))),
        }
    }

    /// Prints a deprecation warning for the old syntax, in which a second argument follows the path.
    fn deprecated(&mut self, old: &str, new: &str) -> Result<(), CommandError> {
        Ok(writeln!(
            self.err,
            "'{} {old}' has been deprecated. Please use '{} {new}' instead.",
            self.name, self.name
        )?)
    }
}

const fn local(name: &'static str, usage: &'static str, args: RangeInclusive<usize>, what: Local) -> Command {
    Command { name, usage, flags: &[], exclusive: &[], args, action: Action::Local(what) }
}

const fn remote(
    name: &'static str,
    usage: &'static str,
    flags: &'static [Flag],
    args: RangeInclusive<usize>,
    run: fn(&mut CommandCall<'_>) -> Result<(), CommandError>,
) -> Command {
    Command { name, usage, flags, exclusive: &[], args, action: Action::Remote(run) }
}

const QUOTAS: &[&str] = &["n", "b", "N", "B"];

/// All commands, in the order in which they are listed.
pub(super) const COMMANDS: &[Command] = &[
    remote(
        "addWatch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is PERSISTENT_RECURSIVE",
        &[valued("m")],
        1..=1,
        watches::add_watch,
    ),
    remote("addauth", "scheme auth", &[], 1..=2, sessions::add_auth),
    local("close", "", 0..=0, Local::Close),
    remote("config", "[-c] [-w] [-s]", &[switch("c"), switch("w"), switch("s")], 0..=0, ensemble::config),
    local("connect", "host:port", 0..=1, Local::Connect),
    remote(
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        &[switch("s"), switch("e"), switch("c"), valued("t")],
        1..=3,
        nodes::create,
    ),
    remote("delete", "[-v version] path", &[valued("v")], 1..=2, nodes::delete),
    remote("deleteall", "path [-b batch size]", &[valued("b")], 1..=1, nodes::delete_all),
    Command {
        exclusive: QUOTAS,
        ..remote(
            "delquota",
            "[-n|-b|-N|-B] path",
            &[switch("n"), switch("b"), switch("N"), switch("B")],
            1..=1,
            quotas::delete,
        )
    },
    remote("get", "[-s] [-w] path", &[switch("s"), switch("w"), switch("b"), switch("x")], 1..=2, nodes::get),
    remote("getAcl", "[-s] path", &[switch("s")], 1..=1, acls::get),
    remote("getAllChildrenNumber", "path", &[], 1..=1, nodes::count),
    remote("getEphemerals", "path", &[], 0..=1, sessions::ephemerals),
    local("help", "", 0..=1, Local::Help),
    local("history", "", 0..=0, Local::History),
    remote("listquota", "path", &[], 1..=1, quotas::list),
    remote("ls", "[-s] [-w] [-R] path", &[switch("s"), switch("w"), switch("R")], 1..=2, nodes::list),
    remote("ls2", "path", &[switch("w")], 1..=2, nodes::list_with_stat),
    local("printwatches", "on|off", 0..=1, Local::PrintWatches),
    local("quit", "", 0..=0, Local::Quit),
    remote(
        "reconfig",
        "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | \
         [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
        &[switch("s"), valued("v"), valued("file"), valued("members"), valued("add"), valued("remove")],
        0..=0,
        ensemble::reconfig,
    ),
    local("redo", "cmdno", 1..=1, Local::Redo),
    remote(
        "removewatches",
        "path [-c|-d|-a] [-l]",
        &[switch("c"), switch("d"), switch("p"), switch("r"), switch("a"), switch("l")],
        1..=1,
        watches::remove,
    ),
    remote("rmr", "path", &[valued("b")], 1..=1, nodes::delete_all),
    remote("set", "[-s] [-v version] path data", &[switch("s"), valued("v"), switch("b")], 2..=2, nodes::set),
    remote(
        "setAcl",
        "[-s] [-v version] [-R] path acl",
        &[switch("s"), valued("v"), switch("R")],
        2..=2,
        acls::set,
    ),
    Command {
        exclusive: QUOTAS,
        ..remote(
            "setquota",
            "-n|-b|-N|-B val path",
            &[valued("n"), valued("b"), valued("N"), valued("B")],
            0..=1,
            quotas::set,
        )
    },
    remote("stat", "[-w] path", &[switch("w")], 1..=2, nodes::stat),
    remote("sync", "path", &[], 1..=1, nodes::sync),
    remote("version", "", &[], 0..=0, sessions::version),
    remote("whoami", "", &[], 0..=0, sessions::who_am_i),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        super::super::words::split(line)
    }

    #[test]
    fn commands_are_sorted_by_name() {
        assert!(COMMANDS.is_sorted_by(|one, other| one.name < other.name));
        assert!(Command::named("ls").is_some());
        assert!(Command::named("LS").is_none());
    }

    #[test]
    fn command_without_required_arguments_fails_with_its_usage() {
        for (line, usage) in [
            ("ls", "ls [-s] [-w] [-R] path"),
            ("create -e", "create [-s] [-e] [-c] [-t ttl] path [data] [acl]"),
            ("set /a", "set [-s] [-v version] path data"),
            ("setAcl /a", "setAcl [-s] [-v version] [-R] path acl"),
            ("getAllChildrenNumber", "getAllChildrenNumber path"),
            ("redo", "redo cmdno"),
        ] {
            let words = words(line);
            let command = Command::named(&words[0]).unwrap();
            assert_eq!(command.parse(&words[1..]).unwrap_err().to_string(), usage, "{line}");
        }
    }

    #[test]
    fn surplus_argument_is_refused() {
        for line in [
            "set /a two words",
            "deleteall /a words",
            "reconfig -members 1=a:1:2 words",
            "create /a b world:anyone:r words",
        ] {
            let words = words(line);
            let error = Command::named(&words[0]).unwrap().parse(&words[1..]).unwrap_err();
            assert!(error.to_string().starts_with("Unexpected argument: words."), "{line}: {error}");
        }
    }

    #[test]
    fn invalid_options_of_a_command_are_refused() {
        for (line, message) in [
            ("ls -x /", "Unrecognized option: -x"),
            ("getAcl -w /", "Unrecognized option: -w"),
            ("reconfig -remove 2 -remove 3", "The option 'remove' was specified twice; give it once"),
            ("create -t", "Missing argument for option: t"),
            (
                "setquota -N 200 -B 20000 /a",
                "The option 'B' was specified but an option from this group has already been selected: 'N'",
            ),
        ] {
            let words = words(line);
            let command = Command::named(&words[0]).unwrap();
            assert_eq!(command.parse(&words[1..]).unwrap_err().to_string(), message, "{line}");
        }
    }
}
