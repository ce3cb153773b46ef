use std::error::Error;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate::backup::{BackupError, BackupFacts, BackupFile, check_stream};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio_util::io::SyncIoBridge;

use crate::admin::command;
use crate::console::{errln, megabytes, outln, progress};
use crate::embedded::SecretOptions;
use crate::setup::Setup;

/// The name that stands for standard output.
const STDOUT: &str = "-";

/// How many bytes are copied at a time.
const PIECE_LEN: usize = 256 << 10;

/// The options of `quorate backup`.
#[derive(clap::Args, Clone, Debug)]
pub struct BackupOptions {
    /// The configuration file of the running server, or the address of an embedded one
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The file to write, or - for standard output. An existing backup is replaced only by a complete one that has all its history,
    /// and is otherwise kept as FILE.before-TIME
    file: PathBuf,
    #[command(flatten)]
    secret: SecretOptions,
}

/// Saves a backup of the running ensemble to a file.
pub async fn main(options: BackupOptions) -> ExitCode {
    let file = options.file.clone();
    let saved = spawn_blocking(move || save(&options).map_err(|error| error.to_string())).await;
    match saved.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(facts) if file == Path::new(STDOUT) => {
            errln!("wrote {facts}");
            ExitCode::SUCCESS
        }
        Ok(facts) => {
            outln!("{}: saved {facts}", file.display());
            ExitCode::SUCCESS
        }
        Err(error) => {
            errln!("quorate: no backup was saved: {error}");
            ExitCode::FAILURE
        }
    }
}

fn save(options: &BackupOptions) -> Result<BackupFacts, Box<dyn Error>> {
    if options.file == Path::new(STDOUT) && io::stdout().is_terminal() {
        return Err("standard output is a terminal; name a file, or a pipe".into());
    }
    if options.file != Path::new(STDOUT) {
        refuse_other_file(&options.file)?;
    }
    let response = request(options)?;
    let bar = progress("saving the backup", megabytes);
    let mut response = bar.wrap_read(response);
    if options.file == Path::new(STDOUT) {
        let mut copied = Copied { from: response, to: io::stdout().lock(), written: Ok(()) };
        let checked = check_stream(&mut copied);
        copied.written.and_then(|()| copied.to.flush()).map_err(|error| format!("writing it: {error}"))?;
        return Ok(checked?);
    }
    let mut file = BackupFile::create(&options.file)?;
    let mut piece = vec![0; PIECE_LEN];
    loop {
        match response.read(&mut piece)? {
            0 => {
                let (facts, kept) = file.finish()?;
                if let Some(kept) = &kept {
                    bar.suspend(|| report_kept(kept));
                }
                return Ok(facts);
            }
            len => file.write(piece.get(..len).unwrap_or_default())?,
        }
    }
}

pub(super) fn report_kept(kept: &Path) {
    errln!(
        "The previous backup may have data that the new one lacks, so it was kept as {}. Unless you have restored or reset the ensemble \
         on purpose, check whether it has lost data.",
        kept.display()
    );
}

/// Returns an error if `file` has content that a backup must not replace.
pub(super) fn refuse_other_file(file: &Path) -> Result<(), Box<dyn Error>> {
    let is_filled = file.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    if is_filled
        && matches!(check_stream(File::open(file)?.take(PIECE_LEN as u64)), Err(BackupError::Foreign))
    {
        return Err(format!(
            "{} exists and is not a backup, so it was not overwritten; delete it, or choose a different file",
            file.display()
        )
        .into());
    }
    Ok(())
}

/// Asks the server for the bytes of a backup.
fn request(BackupOptions { config, secret, .. }: &BackupOptions) -> Result<Box<dyn Read>, Box<dyn Error>> {
    if let Some(operator) = secret.operator(config)? {
        return Ok(Box::new(SyncIoBridge::new(Handle::current().block_on(operator.backup())?)));
    }
    match command::ask(&Setup::load(config)?.settings, "/backup", None)? {
        (200, response) => Ok(Box::new(response)),
        (_, refusal) => Err(command::text(refusal)?.into()),
    }
}

/// A reader that also writes what it reads. It ends if it cannot write.
struct Copied<R, W> {
    from: R,
    to: W,
    written: io::Result<()>,
}

impl<R: Read, W: Write> Read for Copied<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.from.read(buffer)?;
        if self.written.is_ok() {
            self.written = self.to.write_all(buffer.get(..len).unwrap_or_default());
        }
        Ok(if self.written.is_ok() { len } else { 0 })
    }
}
