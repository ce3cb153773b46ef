//! Fuzzes without libFuzzer, and without feedback from coverage: passes the seeds of a target to it with random damage, for some minutes.
//!
//! ```text
//! cargo run --profile fuzz --bin soak -- connection 10        ten minutes
//! cargo run --profile fuzz --bin soak -- record 10 12345      … from this seed
//! ```
//!
//! The first panic ends the run, and the input is written to `artifacts/`.

use std::cell::RefCell;
use std::error::Error;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate::SeededRng;
use quorate_fuzz::TARGETS;

thread_local! {
    static CASE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_default();
    let Some(target) = TARGETS.iter().find(|target| target.name == name) else {
        return Err(format!("name a target: {}", TARGETS.map(|target| target.name).join(", ")).into());
    };
    let minutes: f64 = arguments.next().map_or(Ok(1.0), |text| text.parse())?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos() as u64;
    let seed: u64 = arguments.next().map_or(Ok(now), |text| text.parse())?;
    println!("{name}: {minutes} minutes from seed {seed}");
    keep_the_case_of_a_panic(name.clone());

    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let mut rng = SeededRng::new(bytes);
    let seeds = (target.seeds)();
    let start = Instant::now();
    let end = Duration::from_secs_f64(minutes * 60.0);
    let mut cases = 0_u64;
    while start.elapsed() < end {
        let case = damaged(&mut rng, &seeds);
        CASE.with_borrow_mut(|kept| kept.clone_from(&case));
        target.run(&case);
        cases += 1;
    }
    println!("{name}: {cases} cases, no finding");
    Ok(())
}

fn keep_the_case_of_a_panic(name: String) {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        let case = CASE.with_borrow(Clone::clone);
        let path = format!(
            "artifacts/{name}-{:016x}",
            case.iter().fold(0_u64, |hash, byte| { (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3) })
        );
        match std::fs::create_dir_all("artifacts").and_then(|()| std::fs::write(&path, &case)) {
            Ok(()) => eprintln!("the input is in {path}"),
            Err(error) => eprintln!("the input could not be written ({error}): {case:?}"),
        }
        usual(info);
    }));
}

fn below(rng: &mut SeededRng, limit: usize) -> usize {
    (rng.next_u64() % limit.max(1) as u64) as usize
}

/// Returns one of the seeds, or parts of two seeds, with some damage.
fn damaged(rng: &mut SeededRng, seeds: &[Vec<u8>]) -> Vec<u8> {
    let mut case = seeds[below(rng, seeds.len())].clone();
    if below(rng, 8) == 0 {
        let other = &seeds[below(rng, seeds.len())];
        case.truncate(below(rng, case.len() + 1));
        case.extend_from_slice(&other[below(rng, other.len())..]);
    }
    for _ in 0..below(rng, 6) {
        if case.is_empty() {
            break;
        }
        let at = below(rng, case.len());
        match below(rng, 7) {
            0 => case[at] ^= 1 << below(rng, 8),
            1 => case[at] = rng.next_u64() as u8,
            2 => case.truncate(at),
            3 => drop(case.drain(at..(at + below(rng, 16)).min(case.len()))),
            4 => case.insert(at, rng.next_u64() as u8),
            5 => {
                const NUMBERS: [i32; 10] =
                    [0, 1, -1, -2, i32::MAX, i32::MIN, 0xf_ffff, 0x10_0000, 64, 1 << 16];
                let number = NUMBERS[below(rng, NUMBERS.len())].to_be_bytes();
                let end = (at + 4).min(case.len());
                case[at..end].copy_from_slice(&number[..end - at]);
            }
            _ => {
                let copied: Vec<u8> = case[at..(at + below(rng, 64)).min(case.len())].to_vec();
                let to = below(rng, case.len());
                case.splice(to..to, copied);
            }
        }
    }
    case
}
