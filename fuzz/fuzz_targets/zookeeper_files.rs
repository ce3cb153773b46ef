#![no_main]

use quorate_fuzz::ZOOKEEPER_FILES;

libfuzzer_sys::fuzz_target!(init: ZOOKEEPER_FILES.write_seeds(), |input: &[u8]| ZOOKEEPER_FILES.run(input));
