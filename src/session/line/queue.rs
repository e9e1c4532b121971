//! The verbs of work queues.

use crate::api::share::{Ack, Jobs, Receipt};
use crate::api::{Asked, ErrorCode, RequestError};
use crate::broker::Gate;
use crate::broker::configs::Source;
use crate::fs::Fs;
use crate::protocol::line::table::queue::{write_jobs, write_queue};
use crate::protocol::line::{Form, TakeRequest};
use crate::session::login::Reading;
use crate::session::{Session, State, Turn};

impl Session {
    pub(super) fn take<F: Fs>(
        &mut self,
        request: &TakeRequest<'_>,
        gate: &mut Gate<'_, F>,
    ) -> Result<(), RequestError> {
        let take = request.take();
        if let Some(jobs) = gate.caller(&self.identity).take(&take)? {
            let before = self.backlog();
            self.send_jobs(&jobs, request.form);
            gate.count_answers(Asked::LineRead, 1);
            self.throttle_output(before, gate);
        } else {
            self.reading = Some(Box::new(Reading::of_take(&take, request.form)));
            self.state = State::Parked;
        }
        Ok(())
    }

    /// The response format of a waiting `TAKE`.
    pub(crate) fn waiting_take(&self) -> Option<Form> {
        self.reading
            .as_ref()
            .filter(|_| self.state == State::Parked)?
            .take
    }

    /// Returns whether it responded.
    pub(in crate::session) fn resume_take<F: Fs>(
        &mut self,
        form: Form,
        gate: &mut Gate<'_, F>,
    ) -> bool {
        match gate.caller(&self.identity).poll_take() {
            Ok(None) => return false,
            Ok(Some(jobs)) => self.send_jobs(&jobs, form),
            Err(error) => self.fail(&error),
        }
        gate.count_answers(Asked::LineRead, 1);
        self.settle(gate);
        true
    }

    fn send_jobs(&mut self, jobs: &Jobs, form: Form) {
        let before = self.outbox.buffered();
        write_jobs(jobs, form, self.outbox.tail_mut());
        self.charge_output(before);
        self.after_response();
    }

    pub(super) fn acknowledge<F: Fs>(
        &mut self,
        receipts: &[Receipt],
        ack: Ack<'_>,
        turn: &mut Turn<'_, F>,
    ) {
        let mut caller = turn.gate.caller(&self.identity);
        let result = if self.in_transaction && ack == Ack::Accept {
            caller.fail_transaction("it contained an ACCEPT");
            Err(RequestError::new(
                ErrorCode::BadArgument,
                "ACCEPT cannot be part of a transaction, which is now aborted; send it after TXN COMMIT",
            ))
        } else {
            caller.acknowledge_receipts(receipts, ack)
        };
        self.committing(result, turn.undecided);
    }

    pub(super) fn queue<F: Fs>(
        &mut self,
        queue: &str,
        changes: &[(&str, &str)],
        gate: &mut Gate<'_, F>,
    ) -> Result<(), RequestError> {
        let mut caller = gate.caller(&self.identity);
        let settings = caller.configure_queue(queue, changes)?;
        let configs: Vec<_> = settings
            .iter()
            .filter_map(|setting| setting.values.first())
            .map(|(name, value, source)| (*name, value.as_str(), *source == Source::Group))
            .collect();
        let partitions: Vec<_> = caller.queue_partitions(queue.as_bytes(), ("", 0)).collect();
        let before = self.outbox.buffered();
        write_queue(&configs, &partitions, self.outbox.tail_mut());
        self.charge_output(before);
        Ok(())
    }
}
