//! A worker without `--exec`, which prints its records.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::{JobId, Worker};
use crate::api::share::{Lease, Receipt};
use crate::cli::consume::jobs::Outcome;
use crate::cli::signals;
use crate::client::{Admin, Endpoint, Fetched};
use crate::util::timeout::within;

/// Records that are printed at once.
pub(super) const BATCH: usize = 500;

/// How long an unresponsive broker may delay the exit.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

impl Worker<'_, '_> {
    pub(super) fn print(&mut self, id: JobId, record: &Fetched<'_>, lease: Lease) {
        // It may have crashed the reader before.
        self.run.prints_alone = lease.delivery > 1;
        match self.run.print(record) {
            Ok(_) if self.run.pipe.is_some() => {
                self.running.insert(id, Some(lease));
                self.piped.push(id);
            }
            Ok(_) => self.unflushed.push((id, lease)),
            Err(stop) => {
                self.complete(id, Some(lease), Outcome::Interrupted);
                self.stop(Err(stop));
            }
        }
    }

    /// Writes the records of a `TAKE`. Unless the output is a pipe, that completes them.
    pub(super) fn end_batch(&mut self) {
        if self.result.is_none()
            && let Err(stop) = self.run.flush()
        {
            self.stop(Err(stop));
        }
        if let Some(pipe) = &self.run.pipe
            && self.run.left == Some(0)
        {
            pipe.set_drained();
        }
        let outcome = || match self.result {
            None => Outcome::Done,
            Some(_) => Outcome::Interrupted,
        };
        let flushed = self.unflushed.drain(..);
        self.unacknowledged
            .extend(flushed.map(|(id, lease)| (id, lease, outcome())));
    }
}

/// The receipts that the worker holds. A signal ends it at once, even in a blocked write, so
/// another thread releases them first.
#[derive(Default)]
pub(super) struct Printing {
    receipts: Mutex<Vec<Receipt>>,
    is_ending: AtomicBool,
}

impl Printing {
    /// From now on, a signal releases the records without counting their delivery.
    pub(super) fn release_on_signal(endpoint: Endpoint) -> io::Result<Arc<Self>> {
        let printing = Arc::<Self>::default();
        let shared = Arc::clone(&printing);
        signals::before_end(move || {
            shared.is_ending.store(true, Ordering::SeqCst);
            within(RELEASE_WAIT, move || shared.release(endpoint));
        })?;
        Ok(printing)
    }

    fn release(&self, endpoint: Endpoint) {
        let receipts = self.receipts.lock().unwrap_or_else(PoisonError::into_inner);
        let release = |receipt| format!("RELEASE {receipt} count=no");
        let requests: Vec<String> = receipts.iter().map(release).collect();
        if !requests.is_empty() {
            // Receipts that were accepted meanwhile are refused.
            let _ = Admin::connect_to(endpoint).and_then(|mut admin| admin.pipeline(&requests));
        }
    }

    /// The list to update after the next `TAKE`, locked so that a signal waits for its receipts.
    /// After a signal it never returns.
    pub(super) fn next_receipts(&self) -> MutexGuard<'_, Vec<Receipt>> {
        loop {
            let receipts = self.receipts.lock().unwrap_or_else(PoisonError::into_inner);
            if !self.is_ending.load(Ordering::SeqCst) {
                return receipts;
            }
            drop(receipts);
            thread::park();
        }
    }
}
