use std::error::Error;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::ExitCode;

use quorate::backup::{BackupFacts, BackupFile};
use tokio::task::spawn_blocking;

use super::describe;
use crate::admin::command;
use crate::console::{errln, outln};
use crate::run::load;

/// How many bytes are copied at a time.
const PIECE_LEN: usize = 256 << 10;

/// The options of `quorate backup`.
#[derive(clap::Args, Clone, Debug)]
pub struct BackupOptions {
    /// The configuration file of the running server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The file to write. An existing file is replaced only when the new backup is complete
    file: PathBuf,
}

/// Saves a backup of the running ensemble to a file.
pub async fn main(options: BackupOptions) -> ExitCode {
    let file = options.file.clone();
    let saved = spawn_blocking(move || save(&options).map_err(|error| error.to_string())).await;
    match saved.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(facts) => {
            outln!("{}: saved {}", file.display(), describe(&facts));
            ExitCode::SUCCESS
        }
        Err(error) => {
            errln!("quorate: no backup was saved: {error}");
            ExitCode::FAILURE
        }
    }
}

fn save(options: &BackupOptions) -> Result<BackupFacts, Box<dyn Error>> {
    let (code, mut response) = command::ask(&load(&options.config)?.cfg, "GET /backup", &[])?;
    if code != 200 {
        return Err(command::text(response)?.into());
    }
    let mut file = BackupFile::create(&options.file)?;
    let mut piece = vec![0; PIECE_LEN];
    loop {
        match response.read(&mut piece)? {
            0 => return Ok(file.finish()?),
            len => file.write(piece.get(..len).unwrap_or_default())?,
        }
    }
}
