//! What logins, permissions and quotas do to a session in any protocol.

use std::time::Duration;

use crate::api::share::Take;
use crate::api::{Request, RequestError, TailFrom, word};
use crate::auth::quota::Direction;
use crate::auth::{Operation, Principal, Resource};
use crate::broker::{Caller, Gate, NeedsTls};
use crate::fs::Fs;
use crate::protocol::line::Form;

use super::Session;
use super::protocol::Protocol;
use super::tls_info::TlsInfo;

/// The largest request of a peer that must still log in.
pub(super) const LOGIN_BYTES_MAX: usize = 64 * 1024;

/// With more queued output, no request of such a peer is decoded.
const LOGIN_BACKLOG_BYTES: u64 = 4096;

/// What a waiting text request reads.
#[derive(Debug)]
pub(super) struct Reading {
    topic: Box<[u8]>,
    group: Option<Box<[u8]>>,
    /// For a TAKE, the format of its response.
    pub(super) take: Option<Form>,
}

impl Reading {
    pub(super) fn of(request: &Request<'_>) -> Option<Box<Self>> {
        let (topic, group) = match *request {
            Request::Read { target, .. }
            | Request::Fetch { target, .. }
            | Request::Tail(TailFrom::One(target, _)) => (target.topic, None),
            Request::Tail(TailFrom::All(topic, _)) => (topic, None),
            Request::Consume(consume) => {
                (consume.topic, word::unescape(consume.group).map(Into::into))
            }
            _ => return None,
        };
        Some(Box::new(Self {
            topic: topic.into(),
            group,
            take: None,
        }))
    }

    pub(super) fn of_take(take: &Take<'_>, form: Form) -> Self {
        Self {
            topic: take.topic.into(),
            group: Some(take.queue.as_bytes().into()),
            take: Some(form),
        }
    }

    fn check<F: Fs>(&self, caller: &Caller<'_, F>) -> Result<(), RequestError> {
        if let Some(group) = &self.group {
            caller.check(Operation::Read, Resource::Group(group))?;
        }
        caller.check(Operation::Read, Resource::Topic(&self.topic))
    }
}

impl Session {
    /// Marks a connection of the control socket.
    pub(crate) fn set_control(&mut self) {
        self.identity.is_control = true;
    }

    pub(crate) fn set_needs_tls(&mut self, needs_tls: NeedsTls) {
        self.identity.needs_tls = needs_tls;
    }

    /// Takes the result of the TLS handshake, which precedes all requests.
    pub(crate) fn set_tls<F: Fs>(&mut self, mut info: TlsInfo, gate: &Gate<'_, F>) {
        self.identity.needs_tls = NeedsTls::No;
        if info.requests_certificate {
            gate.log_in_by_certificate(
                &mut self.identity,
                info.client.take().map(|client| *client),
            );
        }
        self.tls = Some(info.into());
    }

    pub(crate) fn needs_login<F: Fs>(&self, gate: &mut Gate<'_, F>) -> bool {
        !gate.caller(&self.identity).is_admitted()
    }

    /// Updates [`Self::is_unauthenticated`].
    pub(crate) fn note_admission<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
        // A removed user still gets what was queued for it.
        self.is_unauthenticated =
            !matches!(self.identity.principal, Principal::User { .. }) && self.needs_login(gate);
    }

    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.is_unauthenticated
    }

    pub(super) fn backlog_max(&self) -> u64 {
        if self.is_unauthenticated {
            self.backlog_bytes_max.min(LOGIN_BACKLOG_BYTES)
        } else {
            self.backlog_bytes_max
        }
    }

    pub(crate) fn unpause(&mut self) {
        self.is_paused = false;
    }

    /// Applies a changed policy: ends a read or transaction that is no longer allowed, and the connection of a removed user.
    pub(crate) fn recheck<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
        self.note_admission(gate);
        let is_removed =
            self.needs_login(gate) && matches!(self.identity.principal, Principal::User { .. });
        let mut caller = gate.caller(&self.identity);
        if self.in_transaction {
            caller.recheck_transaction();
        }
        match &self.protocol {
            _ if !self.is_waiting() => {}
            Protocol::Kafka(Some(client)) if client.is_fetching() => caller.expire_wait(),
            Protocol::Http(_) => drop(self.resume_other(gate)),
            _ => {
                if let Some(Err(error)) =
                    self.reading.as_ref().map(|reading| reading.check(&caller))
                {
                    caller.stop();
                    self.fail(&error);
                }
            }
        }
        if is_removed {
            self.finish();
        }
        self.settle(gate);
    }

    /// Closes the connection if a peer that must still log in has sent or announced a larger request than a login needs. The announcement
    /// counts because memory is reserved for it.
    pub(super) fn limit_before_login<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
        self.note_admission(gate);
        if self.is_starved
            && self.undecided == 0
            && !self.is_closing()
            && self
                .declared_request_bytes()
                .unwrap_or(self.input.pending().len())
                > LOGIN_BYTES_MAX + size_of::<i32>()
            && let Err(error) = gate.caller(&self.identity).check_admitted()
        {
            if self.is_of_lines() {
                self.fail(&error);
            }
            self.finish();
        }
    }

    /// Pauses the session if a read or write must wait for the client's quota, and returns for how long.
    #[inline]
    pub(super) fn quota_wait<F: Fs>(
        &mut self,
        direction: Direction,
        client_id: &str,
        gate: &mut Gate<'_, F>,
    ) -> Option<Duration> {
        let wait = gate.caller(&self.identity).quota_wait(direction, client_id);
        self.is_paused |= !wait.is_zero();
        (!wait.is_zero()).then_some(wait)
    }

    /// Whether a read of a text or HTTP client must wait for its quota. The session is then paused.
    pub(crate) fn awaits_read_quota<F: Fs>(&mut self, gate: &mut Gate<'_, F>) -> bool {
        self.quota_wait(Direction::Consume, "", gate).is_some()
    }

    pub(crate) fn limit_reads_to_quota<F: Fs>(&self, gate: &mut Gate<'_, F>) {
        gate.caller(&self.identity).limit_reads_to_quota();
    }

    /// Counts the output since the backlog was `before` against the quota of a text or HTTP client.
    pub(crate) fn throttle_output<F: Fs>(&self, before: u64, gate: &mut Gate<'_, F>) {
        let bytes = self.outbox.len().saturating_sub(before);
        if bytes > 0 && !matches!(self.protocol, Protocol::Kafka(_)) {
            gate.caller(&self.identity)
                .charge(Direction::Consume, "", bytes);
        }
    }
}
