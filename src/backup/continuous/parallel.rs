//! Runs requests on several threads.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::{io, thread};

/// Threads for small objects.
pub(crate) const REQUESTS: usize = 12;

/// The same while a restore or a first point waits.
pub(crate) const DOWNLOADS: usize = 32;

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The results are in the order of the items. No work begins after an error.
pub(crate) fn map<T: Sync, R: Send + Sync>(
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

pub(crate) fn run(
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

/// Work in the background. Dropping it sets the flag that the work is given.
pub(crate) struct Task<T> {
    thread: thread::JoinHandle<T>,
    _cancel: CancelOnDrop,
}

struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(work: impl FnOnce(&AtomicBool) -> T + Send + 'static) -> io::Result<Self> {
        let flag = Arc::new(AtomicBool::new(false));
        Ok(Self {
            _cancel: CancelOnDrop(Arc::clone(&flag)),
            thread: thread::Builder::new().spawn(move || work(&flag))?,
        })
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    pub(crate) fn join(self) -> T {
        self.thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}
