use super::*;
use crate::{Fault, KeptEvents, Swarm};

#[test]
fn drawn_case_round_trips_as_text() {
    for mode in [Mode::Safety, Mode::Liveness, Mode::Stress] {
        for seed in 0..100 {
            let case = Swarm::new(mode).case(seed);
            assert_eq!(case.to_string().parse::<Case>(), Ok(case), "seed {seed}");
        }
    }
}

#[test]
fn parsed_case_has_the_same_run() {
    let swarm = Swarm { fault_duration: Duration::from_secs(1), ..Swarm::default() };
    let case = swarm.case(11);
    let again: Case = case.to_string().parse().unwrap();
    assert_eq!(case.run(KeptEvents::Nothing).hash, again.run(KeptEvents::Nothing).hash);
}

#[test]
fn text_lists_what_differs_from_the_defaults() {
    let text = r#"clients = 2
seed = 18446744073709551615

[config.limits]
log_window = 3

[final_faults]
core = [2, 3]
outages = [[1, { slow = "20ms" }]]

[plan]
faults = [
    ["1.5s", { hold = [1, 2] }],
    ["1.5s", "power_loss_of_all"],
    ["2.500071s", { configure = [3, [1, 2]] }],
]
"#;
    let case: Case = text.parse().unwrap();
    assert_eq!((case.seed, case.clients, case.config.limits.log_window), (u64::MAX, 2, 3));
    let [one, two, three] = [1, 2, 3].map(ServerId::new);
    let expected = [
        (Time::from_millis(1_500), Fault::Hold(one, two)),
        (Time::from_millis(1_500), Fault::PowerLossOfAll),
        (Time::from_micros(2_500_071), Fault::Configure(three, 0b110)),
    ];
    assert_eq!(case.plan.faults, expected);
    assert_eq!(case.to_string(), text);
}

#[test]
fn faults_are_sorted_by_time() {
    let case: Case =
        "plan.faults = [['2s', { crash = 1 }], ['500ms', { crash = 2 }]]  # a comment".parse().unwrap();
    assert!(case.plan.faults.is_sorted_by_key(|(at, _)| *at));
}

#[test]
fn error_names_the_line_and_the_field() {
    for (text, expected) in [
        ("seed = 1\nseed = 2", ["line 2", "seed"]),
        ("seed = 'x'", ["line 1", "seed"]),
        ("\n[config]\nvoter = 3", ["line 3", "voter"]),
        ("idle = '2'", ["line 1", "idle"]),
        ("[config.limits]\nlog_window = -1", ["line 2", "log_window"]),
        ("[plan]\nfaults = [\n['1s', { crash = 1 }],\n['1s', { explode = 1 }],\n]", ["line 4", "explode"]),
        ("[plan]\nfaults = [['1s', { crash = [1, 2] }]]", ["line 2", "crash"]),
        ("[plan]\nkinds = ['rain']", ["line 2", "rain"]),
        ("[plan]\nfaults = [['1s', { crash = 4 }]]", ["{ crash = 4 }", "does not exist"]),
        ("[config]\nvoters = 0", ["at least one voter", ""]),
        ("[final_faults]\ncore = [9]", ["the core has server 9", ""]),
        ("[final_faults]\noutages = [[3, { leaf = 4 }]]", ["server 4", "does not exist"]),
        ("[final_faults]\nshape = { hub = 4 }", ["server 4", "does not exist"]),
    ] {
        let error = text.parse::<Case>().unwrap_err().to_string();
        assert!(expected.iter().all(|part| error.contains(part)), "{text}\n{error}");
    }
}
