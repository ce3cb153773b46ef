use crate::Swarm;

#[test]
fn worlds_of_replicas_pass_under_the_oracle_and_replay() {
    for seed in 2..=5 {
        let [first, second] = [(); 2].map(|()| Swarm::default().run_replicas(seed));
        assert_eq!(first.failure, None, "seed {seed}");
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert!(first.counters.oracle.writes > 0 && first.counters.checks > 0, "seed {seed}");
    }
}
