#![no_main]

use quorate_fuzz::NATIVE_FRAMES;

libfuzzer_sys::fuzz_target!(init: NATIVE_FRAMES.write_seeds(), |input: &[u8]| NATIVE_FRAMES.run(input));
