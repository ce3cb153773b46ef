//! `quorate shell`: the commands, options and output formats of ZooKeeper's zkCli, without a JVM. Works with quorate and with ZooKeeper.
//!
//! The output formats are those of zkCli 3.8, because scripts read them; `tests/deployments/test_zkcli.py` compares the output
//! of both shells. Where zkCli ends with a Java stack trace, this shell prints an error message and continues.

pub(crate) mod acl_text;
mod answer;
pub(crate) mod client;
mod command;
mod completion;
mod error;
mod flags;
mod interpreter;
mod options;
mod output;
mod terminal;
mod words;

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;

use crate::console::{errln, out, printable_stdout};
use crate::input;
use answer::Style;
use interpreter::{Next, Shell};
use options::ShellOptions;

/// The arguments of `quorate shell` on the command line.
#[derive(clap::Args, Debug)]
pub struct ShellArgs {
    #[arg(
        value_name = "OPTIONS AND COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true,
        help = "[-server host:port[,host:port…][/path]] [-timeout ms] [-r] [-client-configuration file] [--secret-file file] [--quiet] [--json] [command …]"
    )]
    words: Vec<String>,
}

/// Runs the shell: the command in `args` if there is one, otherwise commands from the terminal or from a pipe. Blocks until it is done. The
/// exit code is 0 if the last command succeeded, 1 if it failed or a line of a pipe was not understood, and 2 if the options are invalid.
pub fn main(args: &ShellArgs) -> ExitCode {
    let options = match ShellOptions::parse(&args.words) {
        Ok(options) => options,
        Err(error) => {
            errln!("Error: {error}");
            return ExitCode::from(2);
        }
    };
    match run(options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        // Print no error: the reader, such as `head`, has closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::FAILURE,
        Err(error) => {
            errln!("quorate shell: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: ShellOptions) -> io::Result<bool> {
    options.security.check(&options.connect.servers)?;
    let is_zkcli = options.style == Style::ZkCli;
    if is_zkcli {
        writeln!(io::stdout(), "Connecting to {}", options.connect.text)?;
    }
    if let Some(command) = options.command.clone() {
        return run_one(options, &command);
    }
    if is_zkcli {
        writeln!(io::stdout(), "Welcome to quorate!")?;
    }
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        terminal::run(options)
    } else {
        run_piped(options)
    }
}

fn run_one(options: ShellOptions, command: &[String]) -> io::Result<bool> {
    let mut shell = Shell::open(options, print_event)?;
    let result = shell.run(command, &mut printable_stdout(), &mut io::stderr());
    shell.finish();
    result.map(|_| shell.succeeded())
}

fn run_piped(options: ShellOptions) -> io::Result<bool> {
    let mut shell = Shell::open(options, print_event)?;
    let mut has_skipped = false;
    for line in input::lines(io::stdin().lock()) {
        let line = match line {
            // A lossy conversion could write wrong data to a node.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                errln!("skipped a line, because {error}");
                has_skipped = true;
                continue;
            }
            line => line?,
        };
        if shell.run_line(&line, &mut printable_stdout(), &mut io::stderr())? == Next::Quit {
            break;
        }
    }
    shell.finish();
    Ok(shell.succeeded() && !has_skipped && !shell.has_skipped())
}

fn print_event(text: String) {
    // Ignore write errors. If standard output is closed, the next command that prints will fail and end the shell.
    out!("{text}");
}
