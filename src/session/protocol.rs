//! What a peer speaks. The first byte tells a Kafka client, the first line a browser; everybody else speaks lines.

#![forbid(unsafe_code)]

use std::net::SocketAddr;

use crate::api::{ApiError, Now};
use crate::broker::Gate;
use crate::fs::Fs;
use crate::protocol::http::{First, Refusal, Status, first_line};
use crate::session::{http, kafka};

use super::{Session, Turn};

/// What a peer speaks.
#[derive(Debug)]
pub(super) enum Protocol {
    /// It has not sent enough yet. The address that it connected to; `None` for a Unix socket.
    Unknown(Option<Box<SocketAddr>>),
    Lines,
    /// `None` only while one of its frames is served.
    Kafka(Option<Box<kafka::Client>>),
    /// `None` only while one of its requests is served.
    Http(Option<Box<http::Client>>),
}

impl Session {
    /// Hands what a peer sends to the protocol that it speaks; returns how many bytes are done with, and `None` where they are lines.
    pub(super) fn decode_other<F: Fs>(
        &mut self,
        bytes: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> Option<usize> {
        if let Protocol::Unknown(local) = &mut self.protocol {
            let local = local.take();
            self.protocol = self.choose_protocol(bytes, local, turn);
        }
        if self.refusal.is_some() && !matches!(self.protocol, Protocol::Unknown(_)) {
            self.send_refusal(bytes, turn.now);
            return Some(bytes.len());
        }
        match &mut self.protocol {
            Protocol::Lines => None,
            Protocol::Unknown(_) => {
                self.is_starved = true;
                Some(0)
            }
            Protocol::Kafka(client) => {
                let mut client = client.take()?;
                let done = self.decode_frames(&mut client, bytes, turn);
                self.protocol = Protocol::Kafka(Some(client));
                Some(done)
            }
            Protocol::Http(client) => {
                let mut client = client.take()?;
                let before = self.outbox.buffered();
                let done = self.decode_http(&mut client, bytes, turn);
                self.charge_output(before);
                self.protocol = Protocol::Http(Some(client));
                Some(done)
            }
        }
    }

    /// Looks at the first bytes that the peer sends.
    fn choose_protocol<F: Fs>(
        &self,
        bytes: &[u8],
        local: Option<Box<SocketAddr>>,
        turn: &Turn<'_, F>,
    ) -> Protocol {
        let tls = self.tls.clone();
        match bytes.first() {
            None => Protocol::Unknown(local),
            Some(&first) if kafka::is_first_byte(first) => {
                let address = turn.kafka.address_for(local.as_deref(), tls.as_deref());
                let client = kafka::Client::new(self.identity.peer(), address);
                Protocol::Kafka(Some(Box::new(client)))
            }
            Some(_) => match first_line(bytes) {
                First::Http => Protocol::Http(Some(Box::new(http::Client::new(local, tls)))),
                First::Other => Protocol::Lines,
                First::Part => Protocol::Unknown(local),
            },
        }
    }

    /// Refuses the connection, with the reason. [`Session::tell_refusal`] follows, at the latest when the peer's protocol is known.
    pub(crate) fn refuse(&mut self, error: ApiError) {
        self.refusal = Some(Box::new(error));
    }

    /// Whether the connection is refused, and its peer does not know yet.
    pub(crate) fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Tells the peer why it is refused, if it is. Kafka's protocol has no words for that: there the end of the connection says it, as with Kafka.
    pub(crate) fn tell_refusal(&mut self, now: Now) {
        self.send_refusal(&[], now);
    }

    /// As [`Self::tell_refusal`], in response to `input`.
    fn send_refusal(&mut self, input: &[u8], now: Now) {
        let Some(error) = self.refusal.take() else {
            return;
        };
        match self.protocol {
            Protocol::Lines | Protocol::Unknown(_) => {
                self.codec.encode_rejection(&error, &mut self.outbox);
            }
            Protocol::Http(_) => {
                let refusal = Refusal {
                    status: Status::UNAVAILABLE,
                    message: error.message,
                };
                http::Client::refuse(refusal, input, now, &mut self.outbox);
            }
            Protocol::Kafka(_) => {}
        }
        self.finish();
    }

    /// Answers a parked TAKE or request of another protocol, if it can be answered now; returns whether it was.
    pub(crate) fn resume_other<F: Fs>(&mut self, gate: &mut Gate<'_, F>) -> bool {
        if let Some(form) = self.waiting_take() {
            self.resume_take(form, gate)
        } else if matches!(self.protocol, Protocol::Http(_)) {
            self.resume_http(gate)
        } else {
            self.resume_kafka(gate)
        }
    }

    /// Whether the client speaks lines, as far as is known.
    pub(crate) fn is_of_lines(&self) -> bool {
        matches!(self.protocol, Protocol::Lines | Protocol::Unknown(_))
    }
}
