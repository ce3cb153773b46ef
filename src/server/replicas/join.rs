//! The start of a replica, up to the point where it knows its ensemble and its id.

use std::sync::Arc;

use tokio::sync::watch;

use super::Replica;
use super::autopilot::{AssignedId, Autopilot, Input, Output, Record, Settings, to_ensemble};
use super::driver::Driver;
use super::first_data;
use super::record_file::RecordFile;
use super::running::Running;
use crate::backup;
use crate::node::EmbedError;
use crate::peer::Ensemble;
use crate::platform::{Platform, off_the_runtime};
use crate::server::builder::setup::Store;
use crate::server::{ServerBuilder, StartError};
use crate::storage::fs::FileSystem;
use crate::transport::links::Port;
use crate::types::{ClusterId, SeededRng, ServerId, Time};

/// A replica that is ready to start its server.
pub(in crate::server) struct Joined {
    pub(in crate::server) cluster: ClusterId,
    pub(in crate::server) server: ServerId,
    pub(in crate::server) initial: Ensemble,
    pub(in crate::server) replica: Replica,
    pub(in crate::server) running: Running,
}

/// Looks for the other replicas. Unless this one has an id, waits until it has founded the ensemble or was admitted.
pub(in crate::server) async fn join(
    builder: &ServerBuilder,
    store: &Store,
    settings: Settings,
    port: &Port,
    files: Arc<dyn FileSystem>,
    platform: &dyn Platform,
) -> Result<Joined, StartError> {
    let mut rng = SeededRng::new(platform.entropy().map_err(EmbedError::System)?);
    let (file, stored) = RecordFile::open(Arc::clone(&files))?;
    let first = Record::new(rng.next_u64(), settings.address.clone());
    let mut record = stored.unwrap_or_else(|| first.clone());
    if record == first {
        // Others may count on this directory as soon as they have its report.
        file.write(&record)?;
    }
    let mut driver = Driver::new(Autopilot::new(Time::ZERO, settings, record.clone(), rng), port);
    let identity = match until_start(&mut driver, &file, &mut record, builder, store, platform).await {
        Err(error) if record == first => return Err(file.remove().map_or_else(Into::into, |()| error)),
        identity => identity?,
    };
    drop(file);
    if identity.needs_format {
        first_data::prepare(&identity, Arc::clone(&files), builder, store, platform).await?;
        RecordFile::open(files)?.0.write(&record.formatted())?;
    }

    let AssignedId { cluster, server, initial, .. } = identity;
    let (sender, departed) = watch::channel(None);
    let replica = Replica { shared: Arc::clone(&driver.shared), departed };
    let running = Running::new(driver, sender);
    Ok(Joined { cluster, server, initial: to_ensemble(&initial), replica, running })
}

/// Carries out the outputs of the autopilot until the server may start. Keeps `record` equal to the file.
async fn until_start(
    driver: &mut Driver,
    file: &RecordFile,
    record: &mut Record,
    builder: &ServerBuilder,
    store: &Store,
    platform: &dyn Platform,
) -> Result<AssignedId, StartError> {
    loop {
        match (driver.next().await, builder.backup.clone()) {
            (Output::CheckBackup, Some(backup)) => {
                off_the_runtime(platform, move || backup::check(backup))
                    .await
                    .map_err(EmbedError::System)??;
            }
            (Output::Persist(next), _) => {
                // Once the ids are recorded, each start takes the storage for its own.
                if let (None, Some(identity)) = (record.identity(), next.identity()) {
                    first_data::check_own_storage(identity, store).await?;
                }
                file.write(&next)?;
                *record = next;
                driver.shared.feed(Input::Persisted);
            }
            (Output::Start(identity), _) => {
                tracing::info!(server = %identity.server, is_founder = identity.needs_format, "this replica has its server id");
                return Ok(identity);
            }
            (Output::Halt(reason), _) => return Err(reason.into()),
            // The driver does the calls, and the other outputs follow the start.
            _ => {}
        }
    }
}
