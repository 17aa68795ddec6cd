#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    synod_server::fuzz::scram(input);
});
