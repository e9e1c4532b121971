//! Connections above `--max-connections` or `--max-connections-per-ip`.
//!
//! Each is told why, in its own protocol, which its first bytes tell. Who sends none for a while, as a person who looks at `nc`, is told in a line.

#![forbid(unsafe_code)]

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use crate::api::{ApiError, ConnectionId, ErrorCode, Now, counted};
use crate::clock::Warnings;

use super::table::Table;
use super::transport::Transport;
use crate::session::Session;

/// How long the first bytes are waited for.
const SILENCE: Duration = Duration::from_secs(1);

/// So many may be waited for at once. One more is told at once, in a line.
const WAITING_MAX: usize = 256;

/// The limit that a new connection would exceed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Limit {
    Total(usize),
    PerIp(IpAddr, u32),
}

/// Connections that are to be refused, and have sent nothing yet.
#[derive(Debug, Default)]
pub(super) struct Refused {
    /// Until when each is waited for; the first is the nearest.
    waiting: VecDeque<(Duration, ConnectionId)>,
    warnings: Warnings,
}

impl Refused {
    /// Refuses a connection that has just come.
    pub(super) fn add(&mut self, session: &mut Session, limit: Limit, now: Now) {
        let (setting, reason) = match limit {
            Limit::Total(max) => (
                format!("max_connections={max}"),
                format!("{} already (--max-connections)", counted(max, "connection")),
            ),
            Limit::PerIp(ip, max) => (
                format!("peer={ip} max_connections_per_ip={max}"),
                format!(
                    "{} from {ip} already (--max-connections-per-ip)",
                    counted(max, "connection")
                ),
            ),
        };
        if self.warnings.is_due(now.mono) {
            log::warn!("connections are refused: {setting}");
        }
        session.refuse(ApiError::new(
            ErrorCode::TooManyConnections,
            format!("the broker serves {reason}; try again later"),
        ));
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back((now.mono + SILENCE, session.id()));
        } else {
            session.tell_refusal(now);
        }
    }

    /// When [`Refused::end`] has something to do.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.waiting.front().map(|(until, _)| *until)
    }

    /// Refuses those that have sent nothing for too long.
    pub(super) fn end(&mut self, table: &mut Table<impl Transport>, now: Now) {
        while let Some((_, id)) = self.waiting.pop_front_if(|(until, _)| *until <= now.mono) {
            if let Some((slot, connection)) = table.find(id) {
                connection.session.tell_refusal(now);
                table.attend(slot);
            }
        }
    }
}
