#![no_main]

use quorate_fuzz::PEER_MESSAGE;

libfuzzer_sys::fuzz_target!(init: PEER_MESSAGE.write_seeds(), |input: &[u8]| PEER_MESSAGE.run(input));
