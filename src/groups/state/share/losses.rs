//! The failed jobs that were lost lately before anybody replayed them, for the diagnosis.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How long a loss is reported after its last occurrence, as for other events.
const LIFETIME: Duration = Duration::from_mins(15);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    /// A partition had more kept jobs than its limit.
    KeptLimit,
    /// Retention, a trim or damage took the records of kept jobs, or of replayed ones that were waiting.
    KeptDeleted,
    /// Compaction removed the records of replayed jobs before their delivery.
    Compacted,
    /// Retention deleted dead letters.
    DeadLetters,
}

/// The losses of one kind in one topic.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    pub(crate) count: u64,
    /// When the last one was seen; `None` until the next [`Losses::expire`].
    pub(crate) at: Option<Duration>,
}

/// By topic and kind.
type Tallies = BTreeMap<(Rc<str>, Loss), Tally>;

#[derive(Debug, Default)]
pub(crate) struct Losses(BTreeMap<Rc<str>, Tallies>);

impl Losses {
    pub(in crate::groups) fn note(
        &mut self,
        share_group: &str,
        topic: &str,
        loss: Loss,
        count: u64,
    ) {
        if count > 0 {
            let tallies = self.0.entry(share_group.into()).or_default();
            let tally = tallies.entry((topic.into(), loss)).or_default();
            (tally.count, tally.at) = (tally.count + count, None);
        }
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The topic, kind and size of each loss of a queue.
    pub(crate) fn of(
        &self,
        share_group: &str,
    ) -> impl Iterator<Item = (&str, Loss, Tally)> + use<'_> {
        let tallies = self.0.get(share_group).into_iter().flatten();
        tallies.map(|((topic, loss), tally)| (&**topic, *loss, *tally))
    }

    /// Dates the new losses, and forgets the old ones.
    pub(in crate::groups) fn expire(&mut self, now: Duration) {
        self.0.retain(|_, tallies| {
            tallies.retain(|_, tally| *tally.at.get_or_insert(now) + LIFETIME > now);
            !tallies.is_empty()
        });
    }
}

impl super::Shares {
    /// Notes that kept jobs of a partition have gone, although no user has discarded them.
    pub(in crate::groups) fn note_loss(&mut self, id: super::ShareId, loss: Loss, count: u64) {
        if let Some(partition) = self.partitions.get(&id) {
            self.losses
                .note(&partition.group, &partition.topic, loss, count);
        }
    }
}
