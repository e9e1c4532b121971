//! The records that a worker without `--exec` is printing. A signal ends such a worker at once, even in a blocked write, so another
//! thread releases them first.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use crate::cli::signals;
use crate::client::{Admin, Endpoint};

/// How long an unresponsive broker may delay the exit.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Printing {
    receipts: Mutex<Vec<String>>,
    is_ending: AtomicBool,
}

impl Printing {
    /// From now on, a signal releases the records without counting their delivery.
    pub(super) fn release_on_signal(endpoint: Endpoint) -> io::Result<Arc<Self>> {
        let printing = Arc::<Self>::default();
        let shared = Arc::clone(&printing);
        signals::before_end(move || {
            shared.is_ending.store(true, Ordering::SeqCst);
            let (running, finished) = mpsc::channel::<()>();
            thread::spawn(move || {
                shared.release(endpoint);
                drop(running);
            });
            let _ = finished.recv_timeout(RELEASE_WAIT);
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

    /// The list to fill with the receipts of the next `TAKE`, locked so that a signal waits for them. After a signal it never returns.
    pub(super) fn next_receipts(&self) -> MutexGuard<'_, Vec<String>> {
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
