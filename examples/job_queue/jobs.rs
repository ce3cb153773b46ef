//! A replicated queue of jobs. A claim ends with the session of its worker.

use std::collections::BTreeMap;

use quorate::SessionId;
use quorate::machine::{Context, Machine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Jobs {
    /// The unfinished jobs by number, each with its text and the session that has claimed it.
    open: BTreeMap<u64, (String, Option<SessionId>)>,
    added: u64,
}

#[derive(Serialize, Deserialize)]
pub enum Command {
    Add(String),
    /// Claims the oldest job that is free.
    Claim,
    /// Removes a job that the session has claimed.
    Finish(u64),
}

impl Machine for Jobs {
    type Command = Command;
    /// The job that was added, claimed or finished.
    type Reply = Option<(u64, String)>;
    type Query = ();
    /// How many jobs were ever added, how many are unfinished, and how many of these are free.
    type Answer = (u64, usize, usize);

    fn apply(&mut self, command: Command, at: &Context) -> Self::Reply {
        match command {
            Command::Add(text) => {
                self.added += 1;
                self.open.insert(self.added, (text.clone(), None));
                Some((self.added, text))
            }
            Command::Claim => {
                let (number, (text, claim)) = self.open.iter_mut().find(|(_, job)| job.1.is_none())?;
                *claim = Some(at.session);
                Some((*number, text.clone()))
            }
            Command::Finish(number) => {
                self.open.get(&number).filter(|job| job.1 == Some(at.session))?;
                self.open.remove(&number).map(|(text, _)| (number, text))
            }
        }
    }

    fn query(&self, (): ()) -> Self::Answer {
        (self.added, self.open.len(), self.open.values().filter(|job| job.1.is_none()).count())
    }

    fn session_ended(&mut self, at: &Context) {
        for job in self.open.values_mut().filter(|job| job.1 == Some(at.session)) {
            job.1 = None;
        }
    }
}
