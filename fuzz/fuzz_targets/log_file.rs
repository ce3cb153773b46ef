#![no_main]

use quorate_fuzz::LOG_FILE;

libfuzzer_sys::fuzz_target!(init: LOG_FILE.write_seeds(), |input: &[u8]| LOG_FILE.run(input));
