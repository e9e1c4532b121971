//! The program that `tests/fuzz/run` builds.
//!
//! `FUZZ_ENTRY` names the entry point; without it, the program lists them. If `FUZZ_SEEDS` names a
//! directory, the seeds are written to it first.

use std::path::Path;
use std::sync::LazyLock;

use fastrand::Rng;
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

use super::{ENTRIES, Entry, mutate};

static ENTRY: LazyLock<&Entry> = LazyLock::new(|| {
    let Ok(name) = std::env::var("FUZZ_ENTRY") else {
        for entry in ENTRIES {
            println!("{}", entry.name);
        }
        std::process::exit(0);
    };
    Entry::named(&name)
});

static SEEDS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| (ENTRY.seeds)());

fn write_seeds() {
    let seeds = SEEDS.iter().enumerate();
    if let Some(directory) = std::env::var_os("FUZZ_SEEDS") {
        for (number, seed) in seeds {
            std::fs::write(Path::new(&directory).join(format!("seed-{number}")), seed).unwrap();
        }
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| ENTRY.check(input));

fuzz_mutator!(|buffer: &mut [u8], len: usize, len_max: usize, seed: u32| {
    let mut random = Rng::with_seed(seed.into());
    if random.u8(..3) == 0 {
        return fuzzer_mutate(buffer, len, len_max);
    }
    // Most of a grown corpus is long, slow and invalid, so some mutations start from a seed again.
    let start = match random.u8(..4) {
        0 => random.choice(&*SEEDS).unwrap(),
        _ => &buffer[..len],
    };
    let other = random.choice(&*SEEDS).unwrap();
    let mut input = mutate::mutate(start, other, &mut random);
    input.truncate(len_max);
    buffer[..input.len()].copy_from_slice(&input);
    input.len()
});
