//! The list of connections for `/api/clients`.

use crate::fs::Fs;
use crate::json;

use super::protocol::Speaks;
use super::{Session, Shared};

/// The connections that one response lists.
const LISTED_MAX: usize = 1000;

impl Shared {
    /// Lists the connections for this turn's flush if a request waits for that.
    pub(crate) fn list_clients<'s, F: Fs + 's>(
        &mut self,
        count: usize,
        sessions: impl Iterator<Item = &'s Session<F>>,
    ) {
        self.clients = std::mem::take(&mut self.wants_clients).then(|| {
            let mut out = Vec::new();
            json::object(&mut out, |list| {
                list.number("count", count).value("clients", |out| {
                    json::list(sessions.take(LISTED_MAX), out, Session::describe);
                });
            });
            out.push(b'\n');
            out
        });
    }
}

impl<F: Fs> Session<F> {
    fn describe(&self, out: &mut Vec<u8>) {
        let (protocol, names) = match &self.speaks {
            Speaks::Unknown(_) => (None, None),
            Speaks::Lines(_) => (Some("line"), None),
            Speaks::Kafka(requests) => (Some("kafka"), Some(requests.client.names())),
            Speaks::Http(_) => (Some("http"), None),
        };
        let [client, software] = names.unwrap_or_default();
        json::object(out, |row| {
            row.text("address", self.identity.peer())
                .text("user", self.identity.principal.name())
                .some_text("protocol", protocol)
                .flag("tls", self.tls.is_some())
                .some_text("client", Some(client).filter(|id| !id.is_empty()))
                .some_text("software", Some(software).filter(|name| !name.is_empty()))
                .number("sent_bytes", self.outbox.sent_total())
                .number("queued_bytes", self.outbox.len());
        });
    }
}
