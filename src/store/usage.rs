//! The clients that have written and read a topic since the broker started.
//!
//! A topic owns its entries, and each connection keeps weak links to its own. So an append searches no list of clients, a deleted topic
//! needs no cleanup, and an entry with links has an open connection.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::time::Duration;

use super::pace::{Pace, Series};
use crate::record::Isolation;

/// The writers of a topic that are remembered, and as many readers.
pub(crate) const CLIENTS_MAX: usize = 32;
/// This partition also stands for all higher ones.
pub(crate) const LAST_PARTITION: u32 = 127;
/// The topics for which one connection is remembered as a writer, and as many as a reader.
const LINKS_MAX: usize = 1024;

/// How a client writes or reads. A setting that does not apply is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClientSettings {
    pub(crate) protocol: &'static str,
    pub(crate) acks: Option<i16>,
    pub(crate) is_idempotent: Option<bool>,
    pub(crate) isolation: Option<Isolation>,
    pub(crate) group: Option<Rc<[u8]>>,
}

impl ClientSettings {
    pub(crate) fn of(protocol: &'static str) -> Self {
        Self {
            protocol,
            ..Self::default()
        }
    }
}

/// Where the latest connection of a reader began.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Start {
    /// One bit for each partition that it has read.
    partitions: u128,
    /// The offsets before its first reads.
    pub(crate) skipped: u64,
    /// The part of them in partitions where it asked for the latest offset, and began at the
    /// answer. Elsewhere, it may only have continued from a position of its own.
    pub(crate) skipped_to_latest: u64,
    /// The part of those that follows the last fetches of its previous connection.
    pub(crate) gap: u64,
    /// The offsets from there to the end at that time.
    pub(crate) ahead: u64,
}

/// All connections with the same client id, user, address and settings.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: Box<str>,
    pub(crate) user: Box<str>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) settings: ClientSettings,
    pub(crate) first_seen: Duration,
    pub(crate) connections: Cell<u64>,
    pub(crate) writes: Cell<u64>,
    pub(crate) records: Cell<u64>,
    /// How old the first record of its last batch was on arrival.
    pub(crate) delay_ms: Cell<i64>,
    /// The sum of the series in which it waited for each record.
    pub(crate) one_by_one: Cell<Series>,
    /// A writer's last write, or the first read of a reader's latest connection.
    pub(crate) seen: Cell<Duration>,
    pub(crate) start: Cell<Start>,
    partitions: [Cell<bool>; LAST_PARTITION as usize + 1],
}

impl Client {
    #[inline]
    pub(crate) fn note_write(&self, partition: u32, records: u32, now: Duration) {
        self.records.set(self.records.get() + u64::from(records));
        self.writes.set(self.writes.get() + 1);
        self.seen.set(now);
        self.note_partition(partition);
    }

    pub(crate) fn note_series(&self, series: Series) {
        let sum = self.one_by_one.get();
        self.one_by_one.set(Series {
            writes: sum.writes.saturating_add(series.writes),
            time: sum.time + series.time,
            end: series.end,
        });
    }

    #[inline]
    pub(crate) fn has_started(&self, partition: u32) -> bool {
        self.start.get().partitions & (1 << partition.min(LAST_PARTITION)) != 0
    }

    /// `gap` is `None` unless it has skipped to the end.
    pub(crate) fn note_start(&self, partition: u32, skipped: u64, ahead: u64, gap: Option<u64>) {
        let start = self.start.get();
        let to_latest = gap.map_or(0, |_| skipped);
        self.start.set(Start {
            partitions: start.partitions | (1 << partition.min(LAST_PARTITION)),
            skipped: start.skipped.saturating_add(skipped),
            skipped_to_latest: start.skipped_to_latest.saturating_add(to_latest),
            gap: start.gap.saturating_add(gap.unwrap_or(0).min(skipped)),
            ahead: start.ahead.saturating_add(ahead),
        });
        self.note_partition(partition);
    }

    #[inline]
    fn note_partition(&self, partition: u32) {
        if let Some(flag) = self.partitions.get(partition.min(LAST_PARTITION) as usize) {
            flag.set(true);
        }
    }

    pub(crate) fn partitions(&self) -> Vec<u32> {
        let used = (0..).zip(&self.partitions).filter(|(_, flag)| flag.get());
        used.map(|(number, _)| number).collect()
    }

    pub(crate) fn is_connected(self: &Rc<Self>) -> bool {
        Rc::weak_count(self) > 0
    }
}

/// The writers or the readers of a topic. One more entry, which is never listed, takes the connections that find no room.
#[derive(Debug, Default)]
pub(crate) struct Clients(RefCell<Vec<Rc<Client>>>);

impl Clients {
    /// The entry for a new connection. In a full list, it replaces the disconnected client that was seen longest ago.
    pub(crate) fn connect(
        &self,
        (id, user, address): (&str, &str, Option<IpAddr>),
        settings: ClientSettings,
        now: Duration,
    ) -> Option<Rc<Client>> {
        let mut all = self.0.borrow_mut();
        let known = all.iter().take(CLIENTS_MAX).position(|it| {
            (&*it.id, &*it.user, it.address) == (id, user, address) && it.settings == settings
        });
        let index = known.unwrap_or_else(|| {
            let client = Client {
                id: id.into(),
                user: user.into(),
                address,
                settings,
                first_seen: now,
                connections: Cell::default(),
                writes: Cell::default(),
                records: Cell::default(),
                delay_ms: Cell::default(),
                one_by_one: Cell::default(),
                seen: Cell::default(),
                start: Cell::default(),
                partitions: [const { Cell::new(false) }; LAST_PARTITION as usize + 1],
            };
            insert(&mut all, client)
        });
        let client = all.get(index)?;
        client.connections.set(client.connections.get() + 1);
        client.seen.set(now);
        client.start.take();
        Some(Rc::clone(client))
    }

    pub(crate) fn list(&self) -> Vec<Rc<Client>> {
        self.0.borrow().iter().take(CLIENTS_MAX).cloned().collect()
    }
}

fn insert(all: &mut Vec<Rc<Client>>, client: Client) -> usize {
    let is_full = all.len() >= CLIENTS_MAX;
    let listed = all.iter_mut().take(CLIENTS_MAX).enumerate();
    let replaceable = listed.filter(|(_, it)| is_full && !it.is_connected());
    if let Some((index, oldest)) = replaceable.min_by_key(|(_, it)| it.seen.get()) {
        *oldest = Rc::new(client);
        return index;
    }
    if all.len() <= CLIENTS_MAX {
        all.push(Rc::new(client));
    }
    all.len() - 1
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth {
    pub(crate) at: Duration,
    pub(crate) partitions_before: u32,
}

/// What a topic remembers, in memory only.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) writers: Clients,
    pub(crate) readers: Clients,
    /// The last time that it got more partitions although it had records.
    pub(crate) grown: Option<Growth>,
    /// When it was created, if a topic of its name had been deleted.
    pub(crate) recreated: Option<Duration>,
    /// When a short diagnosis last sampled its records.
    pub(crate) sampled_at: Cell<Option<Duration>>,
    /// Whether that sample had a finding.
    pub(crate) has_finding: Cell<bool>,
}

impl Usage {
    /// The lowest is sampled first: a topic with a finding, so that the finding stays, and then
    /// those with new records, in turn.
    pub(crate) fn sample_priority(&self) -> impl Ord + Copy + use<> {
        let (at, has_finding) = (self.sampled_at.get(), self.has_finding.get());
        let last_write = self.writers.list().iter().map(|it| it.seen.get()).max();
        (!has_finding, last_write < at || last_write.is_none(), at)
    }
}

/// A connection's entries, sorted by the index of their topic.
#[derive(Debug, Clone, Default)]
pub(crate) struct Links(Vec<(usize, Weak<Client>)>);

impl Links {
    #[inline]
    pub(crate) fn get(&self, topic: usize) -> Option<Rc<Client>> {
        match self.0.first()? {
            (first, link) if *first == topic => link.upgrade(),
            _ => self.0.get(self.search(topic).ok()?)?.1.upgrade(),
        }
    }

    fn search(&self, topic: usize) -> Result<usize, usize> {
        self.0.binary_search_by_key(&topic, |(topic, _)| *topic)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= LINKS_MAX
    }

    pub(crate) fn insert(&mut self, topic: usize, client: &Rc<Client>) {
        self.0.retain(|(_, link)| link.strong_count() > 0);
        if let Err(index) = self.search(topic) {
            self.0.insert(index, (topic, Rc::downgrade(client)));
        }
    }
}

/// What a connection remembers.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionUsage {
    pub(crate) written: Links,
    pub(crate) pace: Option<Box<Pace>>,
    pub(crate) read: Links,
    /// The topic of the last read, which saves the next one a lookup by name.
    pub(crate) last_read: (Vec<u8>, Weak<Client>),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_replaces_only_disconnected_clients() {
        let clients = Clients::default();
        let connect = |id: &str| {
            let client = clients.connect((id, "", None), ClientSettings::default(), Duration::ZERO);
            client.as_ref().map(Rc::downgrade)
        };
        let is_listed = |id: &str| clients.list().iter().any(|it| &*it.id == id);
        let mut links: Vec<_> = (0..CLIENTS_MAX).map(|n| connect(&n.to_string())).collect();
        assert!(connect("late").is_some());
        assert!(is_listed("0") && is_listed("31") && !is_listed("late"));
        links.remove(5);
        connect("late");
        assert!(is_listed("late") && !is_listed("5"));
        assert_eq!(clients.list().len(), CLIENTS_MAX);
    }
}
