//! The seed of random tests, and how much they and sweeps do: all with `LONG=1`, else a small part. The unit tests use it too.
#![allow(dead_code, reason = "each test program uses a part of it")]

/// `SEED`, a new one with `FRESH=1`, or else a fixed one, so that the suite gives the same result each time. It is printed.
pub(crate) fn seed() -> u64 {
    let seed = match std::env::var("SEED") {
        Ok(seed) => seed.parse().expect("SEED is a number"),
        Err(_) if std::env::var_os("FRESH").is_some() => fastrand::u64(..),
        Err(_) => 1,
    };
    println!("SEED={seed}");
    seed
}

/// Whether random tests and sweeps run whole: `LONG=1`, as `.ci/run --long` has it. Otherwise each does a part that takes a second or two.
pub(crate) fn is_long() -> bool {
    std::env::var_os("LONG").is_some()
}

/// So many rounds in a long run, else a 25th of them.
pub(crate) fn rounds(count: u64) -> u64 {
    if is_long() { count } else { count.div_ceil(25) }
}

/// The places of a sweep: each one in a long run, else every 17th, from a random one on.
pub(crate) fn places() -> impl Iterator<Item = u64> {
    // Odd, since some sweeps treat even and odd places differently.
    let step = if is_long() { 1 } else { 17 };
    (seed() % step..).step_by(usize::try_from(step).expect("it is small"))
}
