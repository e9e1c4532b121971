//! Tells the operator which clients seem to be ahead of a restored backup.

use super::ENTRIES_MAX;
use crate::api::{FetchPart, Now, quoted};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::data_dir::rollback::ClientRole;

/// The names in each list. One more is stored, to show that the list is incomplete.
const NAMES_MAX: usize = 10;

const ADVICE: [(ClientRole, &str); 4] = [
    (
        ClientRole::LateGroup,
        "Groups that came late and had no offset; one that is not new may have skipped records, so reset it as the broker's log says",
    ),
    (
        ClientRole::Consumer,
        "Consumers that may skip new records; restart them, unless they subscribe in a group",
    ),
    (
        ClientRole::TransactionalProducer,
        "Transactional ids whose producers were refused; restart those that have not recovered",
    ),
    (
        ClientRole::Producer,
        "Producers that continue, but whose last records before the restore are lost; send those again if you can",
    ),
];

const GROUP_ADVICE: &str = "Groups that repeat their work since the backup, and need no restart";

impl<F: Fs> Store<F> {
    /// `name` is printable.
    pub(in crate::broker) fn note_client_ahead(&mut self, role: ClientRole, name: String) {
        let Some(latest) = &mut self.rollback.file.latest else {
            return;
        };
        let count = latest.clients.iter().filter(|it| it.0 == role).count();
        let entry = (role, name);
        if count <= NAMES_MAX && !latest.clients.contains(&entry) {
            latest.clients.push(entry);
            self.rollback.is_dirty = true;
        }
    }

    /// The client has asked for an offset, so its position comes from the present log.
    pub(in crate::broker) fn note_positioned(&mut self, client: u64) {
        if self.rollback.positioned.len() < ENTRIES_MAX {
            self.rollback.positioned.insert(client);
        }
    }

    /// Whether a consumer's first fetch of a partition seems to continue after lost records.
    pub(in crate::broker) fn is_fetch_ahead(&self, client: u64, part: &FetchPart) -> bool {
        let key = self.partition_key(&part.topic, part.partition);
        let Some(log) = key.and_then(|key| self.log(key)) else {
            return false;
        };
        // After a further restart, the position may come from the previous process.
        let is_unexplained = self.context.rollback_epoch.get() == Some(self.leader_epoch())
            && self.rollback.positioned.len() < ENTRIES_MAX
            && !self.rollback.positioned.contains(&client);
        part.offset > log.log_end_offset() && !log.is_offline()
            || is_unexplained && log.rollback_offset().is_some_and(|end| part.offset > end)
    }

    pub(in crate::broker) fn restored_clients_warning(&self, now: Now) -> Option<String> {
        let latest = self.rollback.file.latest.as_ref();
        let latest = latest.filter(|_| self.first_day_left_ms(now) > 0)?;
        let mut sentences = Vec::new();
        for (role, advice) in ADVICE {
            let clients = latest.clients.iter().filter(|it| it.0 == role);
            sentences.extend(sentence(advice, clients.map(|(_, name)| name.clone())));
        }
        let evicted = latest.groups.iter().filter(|(_, group)| !group.is_new);
        let groups = evicted.map(|(name, _)| quoted(name.as_bytes()));
        sentences.extend(sentence(GROUP_ADVICE, groups));
        (!sentences.is_empty()).then(|| {
            format!(
                "some clients seem to be ahead of the restored backup. {}",
                sentences.join(". ")
            )
        })
    }
}

fn sentence(advice: &str, mut names: impl Iterator<Item = String>) -> Option<String> {
    let shown: Vec<_> = names.by_ref().take(NAMES_MAX).collect();
    let more = names.next().map_or("", |_| " and more");
    // The page presents text between backticks as a command.
    let list = shown.join(", ").replace('`', "\\x60");
    (!shown.is_empty()).then(|| format!("{advice}: {list}{more}"))
}
