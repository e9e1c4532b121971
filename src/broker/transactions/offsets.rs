//! Offsets that are staged in transactions.

use std::rc::Rc;

use super::Transactions;
use super::transaction::{OffsetKey, Size, Staged};
use crate::api::{Now, RequestError};
use crate::broker::groups::committed::offset_record::{Commit, Place};

impl Transactions {
    /// Adds an offset to the open transaction of an id.
    pub(in crate::broker) fn stage(
        &mut self,
        id: &str,
        place: Place<'_>,
        commit: Commit,
        now: Now,
    ) -> Result<(), RequestError> {
        let key = OffsetKey::new(place);
        let metadata = |commit: &Commit| commit.metadata.as_deref().map_or(0, str::len);
        let old = self.get(id).and_then(|txn| txn.offsets.get(&key));
        if old.is_none_or(|old| metadata(&old.commit) < metadata(&commit)) {
            self.reserve(id, Size::of_offset(place, &commit), now)?;
        }
        self.staged
            .entry(key.clone())
            .or_default()
            .extend(self.by_id.get_key_value(id).map(|(id, _)| Rc::clone(id)));
        self.update(id, now, |txn| {
            txn.offsets.insert(
                key,
                Staged {
                    commit,
                    is_obsolete: false,
                },
            );
        });
        Ok(())
    }

    /// Whether a transaction may still change this offset.
    pub(in crate::broker) fn is_staged(&self, place: Place<'_>) -> bool {
        !self.staged.is_empty() && self.staged.contains_key(&OffsetKey::new(place))
    }

    /// The group of each staged offset.
    pub(in crate::broker) fn staged_groups(&self) -> impl Iterator<Item = &[u8]> {
        self.staged.keys().map(|key| key.place().group)
    }

    /// A plain commit waits for the flush. If it is stored, it wins over the offsets that were staged before it.
    pub(in crate::broker) fn note_plain_commit(&mut self, place: Place<'_>) {
        if self.staged.is_empty() {
            return;
        }
        let key = OffsetKey::new(place);
        for id in self.staged.get(&key).into_iter().flatten() {
            if let Some(staged) = self
                .by_id
                .get_mut(id)
                .and_then(|txn| txn.offsets.get_mut(&key))
            {
                staged.is_obsolete = true;
            }
            // This flush must attend to the id, even if it waits for a retry.
            self.unsettled.entry(Rc::clone(id)).or_default();
            self.retry_at = std::time::Duration::ZERO;
        }
    }

    /// Drops the staged offsets of a deleted topic, group or committed offset.
    pub(in crate::broker) fn drop_offsets(&mut self, is_deleted: impl Fn(Place<'_>) -> bool) {
        let deleted = self
            .staged
            .iter()
            .filter(|(key, _)| is_deleted(key.place()));
        let ids: std::collections::BTreeSet<Rc<str>> =
            deleted.flat_map(|(_, ids)| ids.iter().cloned()).collect();
        for id in ids {
            self.retain_offsets(&id, |place, _| !is_deleted(place));
        }
    }

    /// Removes the staged offsets of an id for which `keep` returns false.
    pub(in crate::broker) fn retain_offsets(
        &mut self,
        id: &Rc<str>,
        mut keep: impl FnMut(Place<'_>, &mut Staged) -> bool,
    ) {
        let Some(txn) = self.by_id.get_mut(id) else {
            return;
        };
        txn.offsets.retain(|key, staged| {
            if keep(key.place(), staged) {
                return true;
            }
            if self
                .staged
                .get_mut(key)
                .is_some_and(|ids| ids.remove(id) && ids.is_empty())
            {
                self.staged.remove(key);
            }
            self.unsettled.entry(Rc::clone(id)).or_default().is_dirty = true;
            false
        });
    }
}
