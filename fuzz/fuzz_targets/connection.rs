#![no_main]

use quorate_fuzz::CONNECTION;

libfuzzer_sys::fuzz_target!(init: CONNECTION.write_seeds(), |input: &[u8]| CONNECTION.run(input));
