//! A machine in the releases that a program goes through. Each session has an account of its own, so it knows each balance.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use quorate::machine::{Context, Machine, Machines};
use quorate::types::{SeededRng, SessionId};

use super::NAME;
use super::hash_keys::HashKeys;
use super::release::{Caller, Release, ReleaseKind, fail};

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Accounts<C, const VERSION: u16> {
    accounts: HashMap<SessionId, Account, HashKeys>,
    closed: u64,
    executed: u64,
    #[serde(skip)]
    commands: PhantomData<fn(C)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Account {
    balance: u64,
    /// `Some(None)` needs the extended form.
    limit: Option<Option<u64>>,
}

/// serde hides the unknown fields of a tagged enum from every decoder.
#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum First {
    Add { amount: u64 },
    Limit { limit: Option<Option<u64>> },
}

/// Has one more field, and one more variant.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Second {
    Add {
        amount: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bonus: Option<u64>,
    },
    Limit {
        limit: Option<Option<u64>>,
    },
    Halve,
}

trait Commands: Serialize + DeserializeOwned + Into<Second> + Send + 'static {
    /// The text of each reply.
    const TEXT: &str;

    /// Returns the command, or as much of it as this type has.
    fn narrow(command: Second) -> Self;
}

impl Commands for First {
    const TEXT: &str = "recieved";

    fn narrow(command: Second) -> Self {
        match command {
            Second::Add { amount, .. } => Self::Add { amount },
            Second::Limit { limit } => Self::Limit { limit },
            Second::Halve => Self::Add { amount: 1 },
        }
    }
}

impl Commands for Second {
    const TEXT: &str = "received";

    fn narrow(command: Self) -> Self {
        command
    }
}

impl From<First> for Second {
    fn from(command: First) -> Self {
        match command {
            First::Add { amount } => Self::Add { amount, bonus: None },
            First::Limit { limit } => Self::Limit { limit },
        }
    }
}

impl Account {
    /// Each version adds another fee.
    fn after(self, command: Second, version: u16) -> Self {
        match command {
            Second::Add { amount, bonus } => {
                Self { balance: self.balance + amount + bonus.unwrap_or(0) + u64::from(version), ..self }
            }
            Second::Limit { limit } => Self { limit, ..self },
            Second::Halve => Self { balance: self.balance / 2, ..self },
        }
    }
}

impl<C: Commands, const VERSION: u16> Machine for Accounts<C, VERSION> {
    const VERSION: u16 = VERSION;
    /// Version 3 is another type, with a conversion.
    const OLDEST_VERSION: u16 = if VERSION < 3 { 1 } else { 3 };
    type Command = C;
    type Reply = (SessionId, Account, u16, String);
    type Query = SessionId;
    type Answer = Account;

    fn apply(&mut self, command: C, at: &Context) -> Self::Reply {
        self.executed += 1;
        let account = self.accounts.entry(at.session).or_default();
        *account = account.after(command.into(), at.version);
        (at.session, *account, at.version, C::TEXT.to_owned())
    }

    fn query(&self, session: SessionId) -> Account {
        self.accounts.get(&session).copied().unwrap_or_default()
    }

    fn session_ended(&mut self, at: &Context) {
        self.closed += self.accounts.remove(&at.session).unwrap_or_default().balance;
    }
}

impl<C, const VERSION: u16> Default for Accounts<C, VERSION> {
    fn default() -> Self {
        Self { accounts: HashMap::default(), closed: 0, executed: 0, commands: PhantomData }
    }
}

impl<C, const VERSION: u16> Clone for Accounts<C, VERSION> {
    fn clone(&self) -> Self {
        Self { accounts: self.accounts.clone(), ..*self }
    }
}

impl From<Accounts<Second, 2>> for Accounts<Second, 3> {
    fn from(old: Accounts<Second, 2>) -> Self {
        Self { accounts: old.accounts, closed: 2 * old.closed, executed: old.executed, commands: PhantomData }
    }
}

/// Version 2 without its branch for version 1.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Unbranched(Accounts<Second, 2>);

impl Machine for Unbranched {
    const VERSION: u16 = 2;
    type Command = Second;
    type Reply = (SessionId, Account, u16, String);
    type Query = SessionId;
    type Answer = Account;

    fn apply(&mut self, command: Second, at: &Context) -> Self::Reply {
        self.0.apply(command, at)
    }

    fn query(&self, session: SessionId) -> Account {
        self.0.query(session)
    }

    fn session_ended(&mut self, at: &Context) {
        self.0.session_ended(at);
    }
}

/// A faulty release. Its state differs from that of `Accounts` after the first command, whether it reads the log or a snapshot.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Forgetful<const VERSION: u16> {
    #[serde(skip_deserializing)]
    executed: u64,
}

impl<const VERSION: u16> Machine for Forgetful<VERSION> {
    const VERSION: u16 = VERSION;
    const OLDEST_VERSION: u16 = 1;
    type Command = Second;
    type Reply = ();
    type Query = SessionId;
    type Answer = ();

    fn apply(&mut self, _: Second, _: &Context) {}

    fn query(&self, _: SessionId) {}
}

/// What the clients of a release do, beside sending commands and queries.
#[derive(Clone, Copy)]
struct Habits {
    has_nested_options: bool,
    asks_for_version: bool,
    /// The highest version that may ever be in effect.
    highest: u16,
}

/// Returns the releases of one world, in their order.
pub(super) fn draw_releases(rng: &mut SeededRng) -> Vec<Release> {
    let mut releases = draw_ordinary_releases(rng);
    if let Some(last) = releases.last().cloned() {
        let without_old_code = match last.version {
            None => Some(Machines::new()),
            Some(2) => Some(Machines::new().with::<Unbranched>(NAME)),
            Some(3) => Some(Machines::new().with::<Accounts<Second, 3>>(NAME)),
            Some(_) => None,
        };
        releases.extend(without_old_code.map(|machines| Release {
            machines,
            kind: ReleaseKind::DropsOldCode,
            ..last
        }));
    }
    if let Some(first) = releases.first().filter(|first| first.version == Some(1) && rng.chance(1, 2)) {
        let machines = match rng.chance(1, 2) {
            true => Machines::new().with::<Forgetful<1>>(NAME),
            false => Machines::new().with::<Forgetful<2>>(NAME),
        };
        releases.insert(1, Release { machines, kind: ReleaseKind::Diverges, ..first.clone() });
    }
    releases
}

fn draw_ordinary_releases(rng: &mut SeededRng) -> Vec<Release> {
    let habits = Habits { has_nested_options: rng.chance(1, 3), asks_for_version: false, highest: 3 };
    let first = release::<First, 1>(habits);
    let second = release::<Second, 1>(habits);
    let third = release::<Second, 2>(habits);
    let held = |habits| {
        let release = release::<Second, 2>(habits);
        Release { machines: release.machines.holding(NAME), ..release }
    };
    match rng.below(10) {
        0 => vec![first],
        1..=3 => vec![first, second],
        4 => vec![first, second, third],
        5 => vec![first, third],
        6 => {
            let machines =
                third.machines.clone().with_upgrade::<Accounts<Second, 2>, Accounts<Second, 3>>(NAME);
            vec![third, Release { machines, ..release::<Second, 3>(habits) }]
        }
        7 => vec![second, held(Habits { asks_for_version: true, ..habits })],
        8 => {
            let habits = Habits { highest: 1, ..habits };
            vec![
                release::<Second, 1>(habits),
                Release { version: Some(1), ..held(habits) },
                release::<Second, 1>(habits),
            ]
        }
        _ => vec![
            second.clone(),
            Release { machines: second.machines.removing(NAME), version: None, ..second },
        ],
    }
}

fn release<C: Commands, const VERSION: u16>(habits: Habits) -> Release {
    Release {
        machines: Machines::new().with::<Accounts<C, VERSION>>(NAME),
        version: Some(VERSION),
        call: Arc::new(move |caller| Box::pin(call::<C, VERSION>(caller, habits))),
        requests: None,
        kind: ReleaseKind::Ordinary,
        has_ballast: false,
    }
}

fn draw_command(rng: &mut SeededRng, habits: Habits) -> Second {
    match rng.below(6) {
        0 => Second::Halve,
        1 => Second::Limit { limit: Some((!habits.has_nested_options || rng.chance(1, 2)).then_some(7)) },
        _ => Second::Add { amount: rng.below(100), bonus: rng.chance(1, 3).then_some(1_000) },
    }
}

async fn call<C: Commands, const VERSION: u16>(mut caller: Caller, habits: Habits) {
    let machine = caller.client.machine::<Accounts<C, VERSION>>(NAME);
    if habits.asks_for_version && caller.rng.chance(1, 2) {
        let _may_time_out = machine.upgrade().await;
    }
    let mut session = None;
    let mut expected = Account::default();
    let mut version = 0;
    for _ in 0..=caller.rng.below(30) {
        caller.pause().await;
        let found = match session {
            Some(session) if caller.rng.chance(1, 4) => machine.query(session).await,
            _ => {
                let command = C::narrow(draw_command(&mut caller.rng, habits)).into();
                machine.send(C::narrow(command)).await.map(|(own, account, in_effect, _)| {
                    version = in_effect.max(version).min(habits.highest);
                    session = Some(own);
                    expected = expected.after(command, version);
                    account
                })
            }
        };
        match found {
            Ok(account) if account == expected => {}
            Ok(account) => {
                return fail(&caller.world, format!("a client expects {expected:?}, but gets {account:?}"));
            }
            Err(error) if caller.may_continue(&error) => {}
            Err(_) => return,
        }
    }
}
