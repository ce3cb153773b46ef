//! The operations that change the members.

use quorate::ReplicaError;
use quorate::client::ClientError;
use quorate::peer::MemberChange;
use quorate::types::{ErrorCode, ServerId};

use super::operator::{Operator, Outcome};
use super::site::Process;
use super::way::{Entry, List, Parts, Settings, lines, roles};

impl Operator<'_> {
    pub(super) async fn add(&mut self, votes: bool) -> Outcome {
        let new = self.start_new(if votes { (1, 0) } else { (0, 1) }, &[]);
        self.change(new, &[]).await
    }

    pub(super) async fn add_voter_and_keep_lists(&mut self) -> Outcome {
        let new = self.start_new((1, 0), &[]);
        self.request(MemberChange::add(lines(&new)), &[]).await?;
        self.settings.list.extend(new);
        self.check().await?;
        self.lose_leader().await?;
        self.restart_all().await?;
        self.deploy(|_| {});
        Ok(())
    }

    /// quorate's links answer a server on its own connections. Another transport may be unable to reach it.
    pub(super) async fn add_voter_without_address(&mut self) -> Outcome {
        let new = self.start_new((1, 0), &[]);
        let change = MemberChange::add(roles(&new));
        if self.settings.way.parts != Parts::OwnTransport {
            self.request(change, &[]).await?;
            return self.roll_out(|settings| settings.list.extend(new)).await;
        }
        self.end_faults().await;
        let caller = self.draw(true)?;
        let ask = async |process: Process| Ok(process.client()?.change_members(change).await);
        let answer: Result<_, ClientError> = self.site.ask(caller, ask).await?;
        self.stop(new.into_keys()).await;
        match answer {
            Err(error) if error.is(ErrorCode::NewConfigNoQuorum) => Ok(()),
            answer => Err(format!("a voter that nobody reaches is answered with {answer:?}")),
        }
    }

    pub(super) async fn promote_observer(&mut self) -> Outcome {
        if self.size().1 == 0 {
            self.add(false).await?;
        }
        let number = self.draw(false)?;
        self.change(self.changed(number, |entry| entry.votes = true), &[]).await
    }

    /// Removes a voter. Returns it as a list.
    pub(super) async fn remove(&mut self) -> Outcome<List> {
        let number = self.spare_voter().await?;
        let removed = self.changed(number, |_| {});
        if self.settings.way.has_seeds() {
            self.site.with(number, |computer| computer.is_desired = false);
            let leave = async |process: Process| {
                let server = process.server.lock().await.take();
                Ok(server.ok_or("it has stopped")?.leave().await?)
            };
            // After a fault, the replica is removed once it has been absent for long.
            self.site.ask(number, leave).await.or_else(|what| self.excuse_by_faults(what))?;
            self.site.kill(number);
        }
        self.change(List::new(), &[number]).await?;
        Ok(removed)
    }

    pub(super) async fn remove_own_server(&mut self) -> Outcome {
        let number = self.spare_voter().await?;
        let remove = async |process: Process| {
            let change = MemberChange::remove([process.node.server()]);
            Ok(process.client()?.change_members(change).await.is_ok())
        };
        self.site.with(number, |computer| computer.is_desired = false);
        // A replica may stop before its client has the answer.
        match self.site.ask(number, remove).await {
            Ok(is_removed) if is_removed || self.settings.way.has_seeds() => {}
            Ok(_) => self.excuse_by_faults("the removal is refused".to_owned())?,
            Err(what) => self.excuse_by_faults(what)?,
        }
        self.change(List::new(), &[number]).await
    }

    pub(super) async fn remove_and_add_again(&mut self) -> Outcome {
        let removed = self.remove().await?;
        self.check().await?;
        self.start_beside(&removed, &[]);
        self.change(removed, &[]).await
    }

    pub(super) async fn replace_dead_server(&mut self) -> Outcome {
        let dead = self.draw(true)?;
        self.site.kill(dead);
        let new = self.start_new((1, 0), &[dead]);
        self.change(new, &[dead]).await?;
        // A leader must miss a replica for five seconds before it replaces it, and the faults may leave no leader that much time.
        if self.settings.way.has_seeds() && self.check().await.is_err() {
            self.end_faults().await;
        }
        Ok(())
    }

    pub(super) async fn move_server(&mut self) -> Outcome {
        let number = self.draw(true)?;
        self.change(self.changed(number, |entry| entry.port += 1), &[]).await?;
        self.roll([number]).await
    }

    pub(super) async fn grow_by_rollout(&mut self) -> Outcome {
        let old = self.members();
        let new = self.start_new((2, 0), &[]);
        self.settings.list.extend(new.clone());
        if self.settings.way.has_seeds() {
            return self.roll_out_voters().await;
        }
        self.roll(old).await
    }

    pub(super) async fn shrink_by_rollout(&mut self) -> Outcome {
        if self.size().0 < 5 {
            self.grow_by_rollout().await?;
            self.check().await?;
        }
        // Of equal servers, the one with the largest id leads.
        let voters = self.settings.list.iter().filter(|(_, entry)| entry.votes);
        let leaving: Vec<_> = voters.rev().take(2).map(|(number, _)| *number).collect();
        if self.settings.way.has_seeds() {
            self.settings.list.extend(
                leaving.iter().flat_map(|it| self.changed(*it, |it| it.votes = false)).collect::<List>(),
            );
            self.roll_out_voters().await?;
            self.check().await?;
            return self.change(List::new(), &leaving).await;
        }
        if self.has_requested_change {
            // Otherwise the shorter list might be one that a change has replaced, and would be ignored.
            self.roll(self.members()).await?;
            self.check().await?;
        }
        self.roll_out(|settings| settings.list.retain(|number, _| !leaving.contains(number))).await?;
        self.check().await?;
        self.stop(leaving).await;
        Ok(())
    }

    pub(super) async fn shrink_to_one(&mut self) -> Outcome {
        if self.members().len() > 1 {
            let stays = self.draw(true)?;
            let others: Vec<_> = self.members().into_iter().filter(|number| *number != stays).collect();
            self.wait_for_disk(stays).await?;
            self.change(List::new(), &others).await?;
            self.check().await?;
        }
        Ok(())
    }

    pub(super) async fn go_from_one_to_three(&mut self) -> Outcome {
        self.shrink_to_one().await?;
        let new = self.start_new((2, 0), &[]);
        self.change(new, &[]).await
    }

    pub(super) async fn try_to_set_voters(&mut self) -> Outcome {
        if self.settings.way.has_seeds() {
            return self.promote_observer().await;
        }
        match self.set_voters(1).await? {
            Err(ReplicaError::NoSeeds) => Ok(()),
            answer => Err(format!("`set_voters` with a fixed list is answered with {answer:?}")),
        }
    }

    /// Starts so many new voters and observers, which will take the place of those that are `leaving`.
    fn start_new(&mut self, size: (u64, u64), leaving: &[u64]) -> List {
        let new = self.new_servers(size);
        self.start_beside(&new, leaving);
        new
    }

    /// Starts servers that are no members yet. Their list has the members that stay, and themselves.
    fn start_beside(&self, new: &List, leaving: &[u64]) {
        let mut list = self.settings.list.clone();
        list.retain(|number, _| !leaving.contains(number));
        list.extend(new);
        let settings = Settings { list, ..self.settings.clone() };
        for number in new.keys() {
            self.site.start(*number, &settings);
        }
    }

    /// Returns a list with only this member, as `change` leaves it.
    fn changed(&self, number: u64, change: impl FnOnce(&mut Entry)) -> List {
        let mut entry = self.settings.list.get(&number).copied();
        entry.as_mut().map(change);
        entry.map(|entry| (number, entry)).into_iter().collect()
    }

    /// Draws a voter, of at least four.
    async fn spare_voter(&mut self) -> Outcome<u64> {
        if self.size().0 < 4 {
            self.add(true).await?;
            self.check().await?;
        }
        self.draw(true)
    }

    /// Adds or updates some members and removes others, and writes the result into all lists. Then stops the removed ones.
    async fn change(&mut self, add: List, remove: &[u64]) -> Outcome {
        let voters = self.size().0;
        let has_seeds = self.settings.way.has_seeds();
        if !has_seeds {
            let ids = remove.iter().copied().map(ServerId::new).collect();
            self.request(MemberChange { remove: ids, ..MemberChange::add(lines(&add)) }, remove).await?;
        }
        self.deploy(|settings| {
            settings.list.retain(|number, _| !remove.contains(number));
            settings.list.extend(add);
        });
        if has_seeds && self.size().0 != voters {
            self.set_voters(self.size().0).await?.map_err(|error| error.to_string())?;
        }
        // A replica hands its vote over, which it cannot do under faults. The others may then be no quorum without it.
        if has_seeds && remove.len() > 1 {
            self.end_faults().await;
            self.await_voters().await?;
        }
        for number in remove {
            self.stop([*number]).await;
        }
        Ok(())
    }

    /// Asks a member that is not `leaving` for a change.
    async fn request(&mut self, change: MemberChange, leaving: &[u64]) -> Outcome {
        self.has_requested_change = true;
        let staying = self.members().into_iter().filter(|number| !leaving.contains(number));
        let caller = staying.min_by_key(|_| self.rng.next_u64()).ok_or("no member stays")?;
        self.call(async || {
            let change = change.clone();
            self.site.ask(caller, async |it| Ok(it.client()?.change_members(change).await.map(drop)?)).await
        })
        .await
    }

    async fn set_voters(&mut self, voters: u64) -> Outcome<Result<(), ReplicaError>> {
        let caller = self.draw(true)?;
        let has_seeds = self.settings.way.has_seeds();
        let set = async move |process: Process| match process
            .server
            .lock()
            .await
            .as_ref()
            .ok_or("it has stopped")?
            .set_voters(voters as usize)
            .await
        {
            Err(error) if has_seeds => Err(error.into()),
            answer => Ok(answer),
        };
        self.ready(caller).await?;
        self.call(async || self.site.ask(caller, set).await).await
    }

    /// Gives replicas the number of voters in the list, by their setting. One that they have already would change nothing.
    async fn roll_out_voters(&mut self) -> Outcome {
        let voters = self.size().0;
        if self.settings.voters == voters as usize {
            self.deploy(|_| {});
            return self.set_voters(voters).await?.map_err(|error| error.to_string());
        }
        self.roll_out(|settings| settings.voters = voters as usize).await
    }

    /// Waits until the ensemble has as many voters as the list.
    async fn await_voters(&mut self) -> Outcome {
        let number = self.draw(true)?;
        let wanted = self.size().0 as usize;
        self.until(async || {
            let found = self.site.ask(number, async |it| Ok(it.node.members().await?.voters().len())).await?;
            (found == wanted).ok_or_else(|| format!("there are {found} voters, not {wanted}"))
        })
        .await
    }

    /// Handles a call that has failed, and that cannot be repeated because its server may be gone.
    fn excuse_by_faults(&self, what: String) -> Outcome {
        self.has_faults.ok_or(what)
    }
}
