//! The rounds of a run, and what a failure leaves behind.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use fastrand::Rng;

use crate::checks::activity::Activity;
use crate::checks::{locks, registers};
use crate::clients::Clients;
use crate::ensemble::Ensemble;
use crate::faults::Faults;
use crate::options::Options;
use crate::sandbox::FILES;
use crate::server::Server;
use crate::system::{Outcome, now, succeed};
use crate::{network, schedule};

/// Each round has registers of its own. So the time and the memory of a check do not grow with the length of the run.
const REGISTERS_PER_ROUND: u32 = 2;

/// For how long after its time a run begins further rounds, if too little has happened.
const EXTENSION: Duration = Duration::from_secs(120);

/// A run fails if it would begin a step so long after its time.
const OVERTIME: Duration = Duration::from_secs(300);

pub fn run(options: &Options) -> Outcome {
    println!("seed {}, for {:?}", options.seed, options.duration);
    network::create()?;
    let mut run = Run {
        ensemble: Ensemble::new(options.program.clone()),
        clients: Clients::new()?,
        activity: Activity::default(),
        registers: 0..0,
    };
    let outcome = run.rounds(options);
    print!("{}", run.activity);
    let Err(failure) = outcome else {
        println!("passed in {:.0} s with seed {}", now().as_secs_f64(), options.seed);
        return Ok(());
    };
    let dir = options.keep.join(format!("seed-{}", options.seed));
    let kept = match run.keep(&dir) {
        Ok(()) => format!("the history, the logs and the data are in {}", dir.display()),
        Err(error) => format!("the history could not be saved in {}: {error}", dir.display()),
    };
    Err(format!("{failure}\n--seed {} repeats the faults; {kept}", options.seed).into())
}

struct Run {
    ensemble: Ensemble,
    clients: Clients,
    activity: Activity,
    /// The registers in the history: those of this round and the one before.
    registers: Range<u32>,
}

impl Run {
    fn rounds(&mut self, options: &Options) -> Outcome {
        self.ensemble.found()?;
        let mut rng = Rng::with_seed(options.seed);
        loop {
            self.round(&mut rng, options.duration + OVERTIME)?;
            match self.activity.shortfall() {
                None if now() >= options.duration => return Ok(()),
                Some(shortfall) if now() >= options.duration + EXTENSION => return Err(shortfall.into()),
                _ => {}
            }
        }
    }

    fn round(&mut self, rng: &mut Rng, deadline: Duration) -> Outcome {
        let start = now();
        let first = self.registers.end;
        self.registers.end += REGISTERS_PER_ROUND;
        self.clients.start(first..self.registers.end)?;
        for step in schedule::round(rng) {
            if now() > deadline {
                return Err(format!("the run is not finished after {deadline:?}").into());
            }
            Faults::new(&mut self.ensemble, &self.clients, &mut self.activity).run(&step)?;
        }
        self.clients.stop()?;
        // The faults of this round must not have undone the writes of the one before.
        self.clients.read(self.registers.clone())?;

        let mut history = self.clients.history();
        self.activity.add_round(&history, start);
        locks::check(&history.holds)?;
        self.registers.clone().try_for_each(|register| registers::check(&history.operations, register))?;
        self.ensemble.servers.iter().try_for_each(Server::rotate_log)?;
        history.note("the round has passed");
        history.forget_before(first, start);
        self.registers.start = first;
        Ok(())
    }

    /// Saves the history, a page for each register that fails, and the files of the machines. Replaces what is in `dir`.
    fn keep(&mut self, dir: &Path) -> Outcome {
        for server in &mut self.ensemble.servers {
            server.process.kill()?;
            server.free_disk()?;
        }
        if dir.exists() {
            fs::remove_dir_all(dir)?;
        }
        fs::create_dir_all(dir)?;
        let history = self.clients.history();
        fs::write(dir.join("history.txt"), history.to_text())?;
        succeed(Command::new("cp").args(["-r", &format!("{FILES}/.")]).arg(dir))?;
        for register in
            self.registers.clone().filter(|it| registers::check(&history.operations, *it).is_err())
        {
            registers::draw(&history.operations, register, &dir.join(format!("register-{register}.html")))?;
        }
        Ok(())
    }
}
