use std::collections::BTreeMap;
use std::io::{self, Write};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::tz::TimeZone;

use super::answer::{Answer, Style, print_error};
use super::client::{Client, ConnectString, Event, Listener};
use super::command::{Action, COMMANDS, Command, CommandCall, Local};
use super::error::CommandError;
use super::options::ShellOptions;
use super::words;

/// Runs commands one after the other. Has one session at a time.
pub(super) struct Shell {
    options: ShellOptions,
    client: Rc<Client>,
    listener: Listener,
    watches_shown: Arc<AtomicBool>,
    history: BTreeMap<usize, String>,
    /// The history index of the next command, shown in the prompt.
    number: usize,
    zone: TimeZone,
    /// Whether the last command succeeded.
    succeeded: bool,
    /// Whether any command was not run, because its name or its syntax was wrong.
    has_skipped: bool,
    /// Whether a command tried to create an ephemeral node in the current session.
    has_ephemerals: bool,
}

/// What the shell does after a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    Command,
    Quit,
}

impl Shell {
    /// Creates a shell and starts to connect. `show` prints an event. It is called on the client's thread with the
    /// event's text, which can have several lines.
    pub(super) fn open(
        options: ShellOptions,
        show: impl Fn(String) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let watches_shown = Arc::new(AtomicBool::new(true));
        let shown = Arc::clone(&watches_shown);
        let style = options.style;
        let listener: Listener = Arc::new(move |event: &Event| {
            if shown.load(Ordering::Relaxed) {
                show(style.event(event));
            }
        });
        let client = connect(&options, options.connect.clone(), &listener)?;
        Ok(Self {
            options,
            client,
            listener,
            watches_shown,
            history: BTreeMap::new(),
            number: 0,
            zone: TimeZone::system(),
            succeeded: true,
            has_skipped: false,
            has_ephemerals: false,
        })
    }

    /// Returns the prompt, for example `[zk: host(CONNECTED) 3] `.
    pub(super) fn prompt(&self) -> String {
        format!("[zk: {}({}) {}] ", self.client.connect_string().text, self.client.state(), self.number)
    }

    /// Returns the client of the current session.
    pub(super) fn client(&self) -> Rc<Client> {
        Rc::clone(&self.client)
    }

    /// Returns whether the last command succeeded.
    pub(super) fn succeeded(&self) -> bool {
        self.succeeded
    }

    pub(super) const fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    /// Parses and runs one line of input, and adds it to the history.
    pub(super) fn run_line(
        &mut self,
        line: &str,
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> io::Result<Next> {
        let words = words::split(line);
        if words.is_empty() {
            return Ok(Next::Command);
        }
        self.history.insert(self.number, line.to_owned());
        let next = self.run(&words, out, err)?;
        self.number += 1;
        Ok(next)
    }

    /// Runs a command, and prints an error message if the command fails. Returns an error only if the output cannot be written.
    pub(super) fn run(
        &mut self,
        words: &[String],
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> io::Result<Next> {
        let result = self.dispatch(words, out, err);
        // `quit` keeps the exit code of the previous command.
        if !matches!(result, Ok(Next::Quit)) {
            self.succeeded = result.is_ok();
        }
        let next = match result {
            Ok(next) => next,
            Err(CommandError::Output(error)) => return Err(error),
            Err(error) => {
                match (self.options.style, &error) {
                    (Style::Json, _) => print_error(out, &error)?,
                    // zkCli prints this message on standard output.
                    (Style::ZkCli, CommandError::NotConnected) => writeln!(out, "{error}")?,
                    (_, CommandError::Unknown(_)) => {
                        print_usage(err)?;
                        writeln!(err, "{error}")?;
                    }
                    _ => writeln!(err, "{error}")?,
                }
                Next::Command
            }
        };
        out.flush()?;
        err.flush()?;
        Ok(next)
    }

    /// Ends the session without printing the resulting connection event. If the session may have ephemeral nodes, it is
    /// left to time out instead, because closing it would delete them immediately.
    pub(super) fn finish(&self) {
        self.watches_shown.store(false, Ordering::Relaxed);
        if self.has_ephemerals {
            self.client.abandon();
        } else {
            self.client.close();
        }
    }

    fn dispatch(
        &mut self,
        words: &[String],
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> Result<Next, CommandError> {
        let Some((name, rest)) = words.split_first() else { return Ok(Next::Command) };
        let Some(command) = Command::named(name) else {
            // Scripts for zkCli have comments, although it reports them as unknown commands.
            self.has_skipped |= !name.starts_with('#');
            return Err(CommandError::Unknown(name.clone()));
        };
        let args = command.parse(rest);
        self.has_skipped |= args.is_err();
        let answer = |out| Answer::new(self.options.style, self.zone.clone(), out);
        let run = match command.action {
            Action::Local(Local::Redo) => return self.redo(args?.arg(0).unwrap_or_default(), out, err),
            Action::Local(command) => {
                let mut answer = answer(out);
                let next = self.run_local(command, args?.arg(0), &mut answer)?;
                answer.finish()?;
                return Ok(next);
            }
            Action::Remote(run) => run,
        };
        if !self.client.state().is_alive() {
            return Err(CommandError::NotConnected);
        }
        let args = args?;
        self.has_ephemerals |= command.name == "create" && args.has("e");
        let mut call = CommandCall { name: command.name, args, client: &self.client, out: answer(out), err };
        run(&mut call)?;
        call.out.finish()?;
        Ok(Next::Command)
    }

    fn run_local(
        &mut self,
        command: Local,
        arg: Option<&str>,
        out: &mut dyn Write,
    ) -> Result<Next, CommandError> {
        match command {
            Local::Quit => {
                self.client.close();
                return Ok(Next::Quit);
            }
            Local::Close => self.client.close(),
            Local::Connect => self.connect(arg)?,
            Local::Help => print_usage(out)?,
            Local::History => {
                for number in self.number.saturating_sub(10)..=self.number {
                    if let Some(line) = self.history.get(&number) {
                        writeln!(out, "{number} - {line}")?;
                    }
                }
            }
            Local::PrintWatches => match arg {
                None => {
                    let state = if self.watches_shown.load(Ordering::Relaxed) { "on" } else { "off" };
                    writeln!(out, "printwatches is {state}")?;
                }
                Some(value) => self.watches_shown.store(value == "on", Ordering::Relaxed),
            },
            // Never reached: `dispatch` handles `redo` itself.
            Local::Redo => {}
        }
        Ok(Next::Command)
    }

    fn connect(&mut self, servers: Option<&str>) -> Result<(), CommandError> {
        let to: ConnectString = match servers {
            Some(text) => text.parse()?,
            None => self.client.connect_string().clone(),
        };
        // Do not close a session that has already ended: its final event was already printed.
        if self.client.state().is_alive() {
            self.client.close();
        }
        self.has_ephemerals = false;
        self.client = connect(&self.options, to, &self.listener)?;
        Ok(())
    }

    fn redo(&mut self, number: &str, out: &mut dyn Write, err: &mut dyn Write) -> Result<Next, CommandError> {
        let malformed = |text: &str| CommandError::Malformed(text.to_owned());
        let number = match number.strip_prefix("0x") {
            Some(digits) => usize::from_str_radix(digits, 16),
            None => number.parse(),
        };
        let number = number.map_err(|_| malformed("redo needs the number of a command; see history"))?;
        let line = if number < self.number { self.history.get(&number).cloned() } else { None };
        let line = line.ok_or_else(|| malformed("Command index out of range"))?;
        let words = words::split(&line);
        if words.first().is_some_and(|name| name == "redo") {
            return Err(malformed("No redoing redos"));
        }
        self.history.insert(self.number, line);
        self.dispatch(&words, out, err)
    }
}

fn connect(options: &ShellOptions, to: ConnectString, listener: &Listener) -> io::Result<Rc<Client>> {
    Client::open(
        to,
        options.session_timeout,
        options.read_only,
        options.security.clone(),
        Arc::clone(listener),
    )
    .map(Rc::new)
}

fn print_usage(out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "quorate shell [-server host:port[,host:port...][/path]] [-timeout ms] [-r] [-client-configuration file] [--quiet] [--json] [cmd args]"
    )?;
    for command in COMMANDS.iter().filter(|command| command.is_listed()) {
        writeln!(out, "\t{}", command.usage())?;
    }
    Ok(())
}
