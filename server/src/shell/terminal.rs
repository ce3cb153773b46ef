use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, ExternalPrinter, Helper};

use super::client::{Client, ClientState};
use super::completion::{Completion, complete, paths};
use super::interpreter::{Next, Shell};
use super::options::ShellOptions;
use crate::console::{errln, printable_stdout};

/// How many lines the history file contains at most.
const MAX_HISTORY_LINES: usize = 1000;
/// How long the shell waits for the connection before it shows a prompt, so that the prompt rarely shows CONNECTING.
const PROMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// How many completions the terminal lists without asking first.
const COMPLETION_PROMPT_LIMIT: usize = 100;

/// Reads and runs commands from a terminal, with history and completion, until the input ends. Returns whether the last command succeeded.
///
/// # Errors
///
/// Returns an error if the terminal cannot be used.
pub(super) fn run(options: ShellOptions) -> io::Result<bool> {
    let config = Config::builder()
        .max_history_size(MAX_HISTORY_LINES)
        .map_err(into_io_error)?
        .completion_type(CompletionType::List)
        .completion_show_all_if_ambiguous(true)
        .completion_prompt_limit(COMPLETION_PROMPT_LIMIT)
        .build();
    let mut editor: Editor<ShellHelper, FileHistory> = Editor::with_config(config).map_err(into_io_error)?;
    let history = history_file();
    if let Some(file) = &history
        && let Err(error) = editor.load_history(file)
        && !matches!(&error, ReadlineError::Io(cause) if cause.kind() == io::ErrorKind::NotFound)
    {
        errln!("the history file {} cannot be read: {error}", file.display());
    }

    // Events can arrive while the user types a line. The editor prints them above it.
    let printer: Box<dyn ExternalPrinter + Send> =
        Box::new(editor.create_external_printer().map_err(into_io_error)?);
    let printer = Arc::new(Mutex::new(printer));
    let mut shell = Shell::open(options, move |text| {
        // This fails only if the terminal was closed.
        let _ = printer.lock().print(text);
    })?;
    let client = Rc::new(RefCell::new(shell.client()));
    editor.set_helper(Some(ShellHelper { client: Rc::clone(&client) }));

    loop {
        shell.client().await_connection(PROMPT_TIMEOUT);
        let line = match editor.readline(&shell.prompt()) {
            Ok(line) => line,
            // Ctrl-C drops the line; Ctrl-D ends the shell.
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(into_io_error(error)),
        };
        // Credentials must not be written to the history file.
        if super::words::split(&line).first().is_none_or(|command| command != "addauth") {
            editor.add_history_entry(line.trim()).map_err(into_io_error)?;
        }
        // Do not lock the output: another thread prints the events, and a command gets its answer only after all
        // earlier events have been printed. Holding the lock could deadlock.
        let next = shell.run_line(&line, &mut printable_stdout(), &mut io::stderr())?;
        client.replace(shell.client());
        if next == Next::Quit {
            break;
        }
    }
    shell.client().close();
    if let Some(file) = &history
        && let Err(error) = editor.save_history(file)
    {
        errln!("the history file {} cannot be written: {error}", file.display());
    }
    Ok(shell.succeeded())
}

/// Returns the path of the history file: `$QUORATE_SHELL_HISTORY`, or `.quorate_history` in the home directory.
fn history_file() -> Option<PathBuf> {
    std::env::var_os("QUORATE_SHELL_HISTORY")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".quorate_history")))
}

/// Completes commands, options and paths. For paths it asks the server.
struct ShellHelper {
    client: Rc<RefCell<Rc<Client>>>,
}

impl Completer for ShellHelper {
    type Candidate = String;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(match complete(line.get(..pos).unwrap_or_default()) {
            Completion::Word { start, candidates } => (start, candidates),
            Completion::Node { start, parent, prefix, quote } => {
                let client = self.client.borrow();
                // Ask the server only while connected. Otherwise the request would block, and the user could not type.
                let connected =
                    matches!(client.state(), ClientState::Connected | ClientState::ConnectedReadOnly);
                match connected.then(|| client.children(&parent, false)) {
                    Some(Ok(found)) => {
                        (start, paths(&parent, &prefix, quote, found.children.iter().map(|name| &**name)))
                    }
                    _ => (start, Vec::new()),
                }
            }
        })
    }
}

impl Hinter for ShellHelper {
    type Hint = String;
}

impl Highlighter for ShellHelper {}
impl Validator for ShellHelper {}
impl Helper for ShellHelper {}

fn into_io_error(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        other => io::Error::other(other),
    }
}
