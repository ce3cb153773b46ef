#![no_main]

use quorate_fuzz::RECORD;

libfuzzer_sys::fuzz_target!(init: RECORD.write_seeds(), |input: &[u8]| RECORD.run(input));
