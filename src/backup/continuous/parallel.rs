//! Runs requests on several threads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, thread};

/// Threads for small objects.
pub(super) const REQUESTS: usize = 12;

/// The results are in the order of the items. No work begins after an error.
pub(super) fn map<T: Sync, R: Send + Sync>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> io::Result<R> + Sync,
) -> io::Result<Vec<R>> {
    let results: Vec<_> = items.iter().map(|_| OnceLock::new()).collect();
    run(items.len(), threads, &|index| {
        if let Some((item, result)) = items.get(index).zip(results.get(index)) {
            let _ = result.set(work(item)?);
        }
        Ok(())
    })?;
    Ok(results
        .into_iter()
        .filter_map(OnceLock::into_inner)
        .collect())
}

fn run(
    count: usize,
    threads: usize,
    work: &(dyn Fn(usize) -> io::Result<()> + Sync),
) -> io::Result<()> {
    let (next, failure) = (AtomicUsize::new(0), OnceLock::new());
    let worker = || {
        while failure.get().is_none() {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count {
                break;
            }
            if let Err(error) = work(index) {
                let _ = failure.set(error);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads.min(count) {
            // Without another thread, this one does more.
            let _ = thread::Builder::new().spawn_scoped(scope, worker);
        }
        worker();
    });
    failure.into_inner().map_or(Ok(()), Err)
}
