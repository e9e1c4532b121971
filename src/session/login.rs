//! What logins, permissions and quotas do to a session in any protocol.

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
    pub(crate) fn set_tls<F: Fs>(&mut self, info: TlsInfo, gate: &Gate<'_, F>) {
        self.identity.needs_tls = NeedsTls::No;
        if let Some(name) = &info.common_name {
            gate.log_in_by_certificate(&mut self.identity, name);
        }
        self.tls = Some(info.into());
    }

    pub(crate) fn needs_login<F: Fs>(&self, gate: &mut Gate<'_, F>) -> bool {
        !gate.caller(&self.identity).is_admitted()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(crate) fn unpause(&mut self) {
        self.is_paused = false;
    }

    /// Applies a changed policy: ends a read or transaction that is no longer allowed, and the connection of a removed user.
    pub(crate) fn recheck<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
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

    /// Counts bytes against the client's quota. Above it the session pauses; returns for how many milliseconds.
    #[inline]
    pub(super) fn throttle<F: Fs>(
        &mut self,
        direction: Direction,
        client_id: &str,
        bytes: u64,
        gate: &mut Gate<'_, F>,
    ) -> i32 {
        let mut caller = gate.caller(&self.identity);
        let pause = caller.charge(direction, client_id, bytes);
        let millis = pause.as_millis().try_into().unwrap_or(i32::MAX);
        if millis > 0 {
            caller.wake_after(pause);
            self.is_paused = true;
        }
        millis
    }

    pub(crate) fn limit_reads_to_quota<F: Fs>(&self, gate: &mut Gate<'_, F>) {
        gate.caller(&self.identity).limit_reads_to_quota();
    }

    /// Counts the output since the backlog was `before` against the quota of a text or HTTP client.
    pub(crate) fn throttle_output<F: Fs>(&mut self, before: u64, gate: &mut Gate<'_, F>) {
        let bytes = self.outbox.len().saturating_sub(before);
        if bytes > 0 && !matches!(self.protocol, Protocol::Kafka(_)) {
            self.throttle(Direction::Consume, "", bytes, gate);
        }
    }
}
