#![no_main]

use quorate_fuzz::FORMAT_1;

libfuzzer_sys::fuzz_target!(init: FORMAT_1.write_seeds(), |input: &[u8]| FORMAT_1.run(input));
