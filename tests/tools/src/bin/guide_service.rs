//! The program of `docs/guide/service.md`, unchanged, for `tests/deployments/test_guide_rollout.py`.

include!(concat!(env!("OUT_DIR"), "/guide_service.rs"));
