//! The program that `tests/fuzz/run` builds.
//!
//! `FUZZ_ENTRY` names the entry point; without it, the program lists them. If `FUZZ_SEEDS` names a
//! directory, the seeds are written to it first.

use std::cell::RefCell;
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

thread_local! {
    static SWEEP: RefCell<Box<dyn Iterator<Item = Vec<u8>>>> = RefCell::new(Box::new(sweep()));
}

/// Each seed with one `name=value` at a limit. Random mutations would miss most of these, because
/// the scripts have thousands of values.
fn sweep() -> impl Iterator<Item = Vec<u8>> {
    let limits = [i64::MIN, i64::MAX, i32::MIN.into(), i32::MAX.into(), -1, 0];
    let with = |limit| SEEDS.iter().flat_map(move |it| with_each_value(it, limit));
    limits.into_iter().flat_map(with)
}

fn with_each_value(seed: &[u8], limit: i64) -> impl Iterator<Item = Vec<u8>> {
    memchr::memchr_iter(b'=', seed).map(move |sign| {
        let value = mutate::value_after(seed, sign);
        let limit = limit.to_string();
        [&seed[..value.start], limit.as_bytes(), &seed[value.end..]].concat()
    })
}

fn write_seeds() {
    let seeds = SEEDS.iter().enumerate();
    if let Some(directory) = std::env::var_os("FUZZ_SEEDS") {
        for (number, seed) in seeds {
            std::fs::write(Path::new(&directory).join(format!("seed-{number}")), seed).unwrap();
        }
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| ENTRY.check(input));

/// Returns `None` to leave the mutation to libFuzzer.
fn next_input(input: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    if random.bool()
        && let Some(next) = SWEEP.with_borrow_mut(|sweep| sweep.next())
    {
        return Some(next);
    }
    // Most of a grown corpus is long, slow and invalid, so some mutations start from a seed again.
    let start = match random.u8(..6) {
        0 | 1 => return None,
        2 => random.choice(&*SEEDS).unwrap(),
        _ => input,
    };
    let other = random.choice(&*SEEDS).unwrap();
    Some(mutate::mutate(start, other, random))
}

fuzz_mutator!(|buffer: &mut [u8], len: usize, len_max: usize, seed: u32| {
    let Some(mut input) = next_input(&buffer[..len], &mut Rng::with_seed(seed.into())) else {
        return fuzzer_mutate(buffer, len, len_max);
    };
    input.truncate(len_max);
    buffer[..input.len()].copy_from_slice(&input);
    input.len()
});
