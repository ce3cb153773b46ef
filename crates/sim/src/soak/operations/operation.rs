//! The operations that the manual describes, and those among them that change only settings.

use std::future::pending;
use std::time::Duration;

use strum::VariantArray;

use quorate::client::{Client, ClientError};
use quorate::remote::worker_secret;
use quorate::transport::streams::Streams;

use super::operator::{Operator, Outcome};
use super::release::Release;
use super::site::Process;
use super::way::{Listing, Parts, Settings, Way, addresses};
use crate::soak::deployment::HTTP_PATH;

/// An ephemeral node that shows whether a session lives.
const HELD: &str = "/held";

/// Each operation leaves at least three voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, VariantArray)]
pub(super) enum Operation {
    Restart,
    ReplaceDisk,
    WaitForSync,
    /// Rolls that option out, and restarts a server after a crash.
    EndPreviousSession,
    ChangeSecret,
    /// Between `members` and `config`, or between a `Node` without addresses and one with them.
    SwitchListing,
    /// Adds a machine, converts it to a new type, drops the old type, and replaces a disk.
    ReleaseMachine,
    AddVoter,
    /// The other servers are restarted with the lists from before the change.
    AddVoterAndKeepLists,
    AddVoterWithoutAddress,
    AddObserver,
    PromoteObserver,
    Remove,
    /// The client that asks runs in the server that is removed.
    RemoveOwnServer,
    RemoveAndAddAgain,
    ReplaceDeadServer,
    Move,
    GrowByRollout,
    ShrinkByRollout,
    FromOneToThree,
    /// `set_voters`, which only replicas with seeds accept.
    SetVoters,
    /// On new hosts, with other ids.
    RestoreBackup,
    RestoreOnObserver,
    /// From the directory of one server: with `Survivor`, or with `rescue` and `found_from`.
    Recover,
    /// First with `may_found(false)`, with which the replicas must wait.
    RescueWithoutFounding,
    /// First beside the running servers, where the replicas must wait.
    MoveToSeeds,
    /// From images of all directories, without their files `acknowledged`.
    RestoreVolumes,
    /// Steps of the scheduled backups fail, before and after a loss of data.
    InterruptBackups,
    /// The empty servers must wait for the silent one that has the data.
    LoseMajority,
    LoseAllData,
    /// A changed `apply`, or a renamed or dropped field, on all servers at once. It follows a stop, a kill or a restore.
    DeployFaultyBuild,
}

impl Operation {
    pub(super) const MISHAPS: &[Self] = &[
        Self::RestoreVolumes,
        Self::InterruptBackups,
        Self::LoseMajority,
        Self::LoseAllData,
        Self::DeployFaultyBuild,
    ];

    /// Returns whether a server that is started this way has the calls or settings that the operation needs.
    pub(super) fn is_offered_by(self, way: Way) -> bool {
        let has_list = !way.has_seeds();
        match self {
            Self::ChangeSecret => !matches!(way.parts, Parts::OwnTransport | Parts::Node),
            Self::SwitchListing | Self::AddVoterAndKeepLists | Self::AddVoterWithoutAddress => has_list,
            Self::SetVoters | Self::EndPreviousSession | Self::InterruptBackups => way.parts != Parts::Node,
            Self::RestoreVolumes => way.parts != Parts::OwnStorage,
            Self::RestoreOnObserver | Self::LoseAllData => has_list,
            Self::RescueWithoutFounding => !has_list,
            Self::MoveToSeeds => has_list && way.parts != Parts::OwnTransport,
            _ => true,
        }
    }
}

impl Operator<'_> {
    pub(super) async fn operate(&mut self, operation: Operation) -> Outcome {
        // An earlier operation may have changed the way.
        if !operation.is_offered_by(self.settings.way) {
            return Ok(());
        }
        match operation {
            Operation::Restart => self.roll(self.members()).await,
            Operation::ReplaceDisk => self.replace_disk().await,
            Operation::WaitForSync => self.wait_for_sync().await,
            Operation::EndPreviousSession => self.end_previous_session().await,
            Operation::ChangeSecret => self.change_secret().await,
            Operation::SwitchListing => self.switch_listing().await,
            Operation::ReleaseMachine => self.release_machine().await,
            Operation::AddVoter => self.add(true).await,
            Operation::AddVoterAndKeepLists => self.add_voter_and_keep_lists().await,
            Operation::AddVoterWithoutAddress => self.add_voter_without_address().await,
            Operation::AddObserver => self.add(false).await,
            Operation::PromoteObserver => self.promote_observer().await,
            Operation::Remove => self.remove().await.map(drop),
            Operation::RemoveOwnServer => self.remove_own_server().await,
            Operation::RemoveAndAddAgain => self.remove_and_add_again().await,
            Operation::ReplaceDeadServer => self.replace_dead_server().await,
            Operation::Move => self.move_server().await,
            Operation::GrowByRollout => self.grow_by_rollout().await,
            Operation::ShrinkByRollout => self.shrink_by_rollout().await,
            Operation::FromOneToThree => self.go_from_one_to_three().await,
            Operation::SetVoters => self.try_to_set_voters().await,
            Operation::RestoreBackup => self.restore_backup(true).await,
            Operation::RestoreOnObserver => self.restore_backup(false).await,
            Operation::Recover => self.recover().await,
            Operation::RescueWithoutFounding => self.rescue_without_founding().await,
            Operation::MoveToSeeds => self.move_to_seeds().await,
            Operation::RestoreVolumes => self.restore_volumes().await,
            Operation::InterruptBackups => self.interrupt_backups().await,
            Operation::LoseMajority => self.lose_majority().await,
            Operation::LoseAllData => self.lose_all_data().await,
            Operation::DeployFaultyBuild => self.deploy_faulty_build().await,
        }
    }

    async fn replace_disk(&mut self) -> Outcome {
        let number = self.draw(true)?;
        self.site.wipe(number);
        self.site.start(number, &self.settings);
        self.ready(number).await
    }

    async fn wait_for_sync(&mut self) -> Outcome {
        let number = self.draw(true)?;
        self.stop([number]).await;
        self.site.start(number, &Settings { waits_for_sync: true, ..self.settings.clone() });
        self.ready(number).await?;
        self.deploy(|_| {});
        Ok(())
    }

    async fn end_previous_session(&mut self) -> Outcome {
        self.roll_out(|settings| settings.ends_previous_session = true).await?;
        self.end_faults().await;
        self.check().await?;
        let number = self.draw(true)?;
        let exists = async |process: Process| Ok(process.client()?.exists(HELD).await?.is_some());
        let until_held = async |wanted| {
            self.until(async || match self.site.ask(number, exists).await? {
                is_held if is_held == wanted => Ok(()),
                is_held => Err(format!("{HELD} exists: {is_held}")),
            })
            .await
        };
        self.site.ask(number, async |process| Ok(tokio::spawn(hold(process)))).await?;
        until_held(true).await?;
        self.site.start(number, &self.settings);
        self.ready(number).await?;
        self.site.world.sleep(Duration::from_secs(1)).await;
        let has_directory = self.settings.way.has_seeds() || self.settings.way.parts != Parts::OwnStorage;
        if has_directory && self.site.ask(number, exists).await? {
            return Err(format!("host {number} has not ended its previous session"));
        }
        until_held(false).await
    }

    async fn change_secret(&mut self) -> Outcome {
        if self.settings.secrets.0.is_none() {
            // A server with a secret and one without do not talk to each other.
            self.stop(self.members()).await;
            self.settings.secrets.0 = Some(1);
            self.start_all();
            self.check().await?;
        }
        let old = self.settings.secrets.0;
        let new = self.settings.secrets.0.unwrap_or_default() + 1;
        for secrets in [(old, Some(new)), (Some(new), old), (Some(new), None)] {
            self.roll_out(|settings| settings.secrets = secrets).await?;
        }
        let number = self.draw(true)?;
        let is_http = self.settings.way.parts == Parts::Http;
        let servers = addresses(&self.settings.list).into_values().collect::<Vec<_>>().join(",");
        self.call(async || {
            let builder = Client::builder(&servers);
            let write = async move |_| {
                let builder = if is_http { builder.streams(Streams::over_http(HTTP_PATH)) } else { builder };
                let worker = builder.secret(worker_secret([new; 32])?).await?;
                Ok(worker.put("/worker", "").await.map(drop)?)
            };
            self.site.ask(number, write).await
        })
        .await
    }

    async fn switch_listing(&mut self) -> Outcome {
        let way = &mut self.settings.way;
        way.list = if way.list == Listing::Members { Listing::Config } else { Listing::Members };
        for number in self.members() {
            self.roll([number]).await?;
            self.lose_leader().await?;
        }
        Ok(())
    }

    /// Rolls the first release of the machine out, unless the servers have one.
    pub(super) async fn add_machine(&mut self) -> Outcome {
        if self.settings.release.is_none() {
            self.roll_out(|settings| settings.release = Some(Release::First)).await?;
            self.await_machine(1).await?;
        }
        Ok(())
    }

    pub(super) async fn release_machine(&mut self) -> Outcome {
        self.add_machine().await?;
        if self.settings.release == Some(Release::First) {
            self.roll_out(|settings| settings.release = Some(Release::Converting)).await?;
            self.await_machine(2).await?;
            self.roll_out(|settings| settings.release = Some(Release::Second)).await?;
        }
        self.replace_disk().await
    }

    /// Waits until each member reports that `version` is in effect, and that it needs no older one.
    async fn await_machine(&self, version: u16) -> Outcome {
        for number in self.members() {
            self.until(async || {
                let machines =
                    self.site.ask(number, async |process| Ok(process.node.machines().await?)).await?;
                let is_done = machines.iter().all(|it| [it.version, it.oldest_version] == [Some(version); 2]);
                is_done.ok_or_else(|| format!("host {number} has {machines:?}"))
            })
            .await?;
        }
        Ok(())
    }
}

/// Keeps [`HELD`] in a session of `coordinate`, until the process ends.
async fn hold(process: Process) {
    let work = |client: Client| async move {
        client.create(HELD, "").ephemeral().await?;
        pending::<Result<(), ClientError>>().await
    };
    if let Some(server) = &*process.server.lock().await {
        // The operator notices a failure by the missing node.
        let _failed = server.coordinate(work).await;
    }
}
