//! The transaction of a text connection. Whatever fails in it aborts it, so a pipeline never stores a part.

use std::rc::Rc;

use crate::api::{Asked, ErrorCode, Request, RequestError, Response, Run};
use crate::broker::Gate;
use crate::fs::Fs;
use crate::protocol::line::TxnRequest;
use crate::protocol::line::table::transactions::{breaks_transaction, write_list};
use crate::record::TxnOutcome;
use crate::session::settlement::Settlement;
use crate::session::{Session, State, Turn};

const OK: &str = "OK\n";
const PENDING: &str = "ERR STORAGE the outcome is unknown: the broker could not store it, and decides once the disk accepts writes; see its log\n";

impl Session {
    pub(super) fn transaction<F: Fs>(
        &mut self,
        request: &TxnRequest,
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        let mut caller = turn.gate.caller(&self.identity);
        match request {
            TxnRequest::Begin { id, timeout_ms } => {
                let begun = if self.in_transaction {
                    Err(RequestError::new(
                        ErrorCode::BadArgument,
                        "transactions do not nest; the open one is aborted, end it with TXN ABORT",
                    ))
                } else {
                    caller.begin_transaction(id.as_deref(), *timeout_ms)
                };
                if begun == Ok(false) {
                    self.await_settlement(None, turn.undecided);
                    self.state = State::BeforeRequest;
                    return Ok(());
                }
                self.in_transaction = true;
                begun.inspect_err(|_| caller.fail_transaction("a TXN BEGIN was refused"))?;
                self.answer(&Response::Done);
            }
            TxnRequest::Commit => {
                self.in_transaction = false;
                let id = caller.end_transaction(TxnOutcome::Commit)?;
                self.respond_after_flush(id, PENDING, turn);
            }
            TxnRequest::Abort { id: Some(id) } if caller.own_transaction().as_deref() != Ok(id) => {
                caller.abort_transaction(id)?;
                self.respond_after_flush(id.as_str().into(), PENDING, turn);
            }
            TxnRequest::Abort { .. } => {
                self.in_transaction = false;
                // It is aborted even if no marker can be written.
                let id = caller
                    .end_transaction(TxnOutcome::Abort)
                    .unwrap_or_default();
                self.respond_after_flush(id, OK, turn);
            }
            TxnRequest::List => {
                let open: Vec<_> = caller.open_transactions().collect();
                write_list(&open, turn.now.wall_ms, self.outbox.tail_mut());
            }
        }
        Ok(())
    }

    fn respond_after_flush<F: Fs>(
        &mut self,
        id: Rc<str>,
        if_pending: &str,
        turn: &mut Turn<'_, F>,
    ) {
        let settlement = Settlement {
            id,
            asked: None,
            if_stored: OK.into(),
            if_pending: if_pending.into(),
        };
        self.await_settlement(Some(settlement), turn.undecided);
    }

    /// Serves the requests that differ inside a transaction; returns false for the others.
    pub(super) fn ask_in_transaction<F: Fs>(
        &mut self,
        request: &Request<'_>,
        turn: &mut Turn<'_, F>,
    ) -> bool {
        let mut caller = turn.gate.caller(&self.identity);
        let result = match *request {
            Request::Commit {
                group,
                target,
                offset,
            } => caller
                .commit_in_transaction(group, target, offset)
                .inspect_err(|error| {
                    caller.fail_transaction(&format!("a COMMIT was refused: {error}"));
                }),
            Request::Tail(_) | Request::Consume(_) => Err(RequestError::new(
                ErrorCode::BadArgument,
                "TAIL and CONSUME are not possible in a transaction; use READ, or another connection",
            )),
            _ => return false,
        };
        turn.gate.count_answers(Asked::LineOther, 1);
        match result {
            Ok(()) => self.answer(&Response::Done),
            Err(error) => self.fail(&error),
        }
        true
    }

    /// Aborts, and refuses a run of write requests. The last one caused the error.
    pub(in crate::session) fn refuse_in_transaction<F: Fs>(
        &mut self,
        error: RequestError,
        requests: u32,
        turn: &mut Turn<'_, F>,
    ) {
        let mut caller = turn.gate.caller(&self.identity);
        caller.fail_transaction(&format!("a write was refused: {error}"));
        let aborted = caller
            .own_transaction()
            .err()
            .unwrap_or_else(|| error.clone());
        for _ in 1..requests {
            self.refused(aborted.clone(), turn);
        }
        self.refused(error, turn);
    }

    /// Aborts if the flush could not store a run.
    pub(in crate::session) fn abort_if_lost<F: Fs>(&self, run: &Run, gate: &mut Gate<'_, F>) {
        if run.first_offset + i64::from(run.count) > gate.verdict(run).good_below {
            gate.caller(&self.identity)
                .fail_transaction("a write could not be stored");
        }
    }

    pub(super) fn abort_for_bad_line<F: Fs>(&mut self, line: &[u8], turn: &mut Turn<'_, F>) {
        if !self.codec.is_consuming() && breaks_transaction(line, self.in_transaction) {
            self.in_transaction = true;
            turn.gate
                .caller(&self.identity)
                .fail_transaction("one of its lines was invalid");
        }
    }
}
