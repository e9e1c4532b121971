//! Names the groups and queues that have not read the records of a trim.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;

use crate::api::{ErrorCode, as_word, counted};
use crate::cli::online::warn_of_hidden;
use crate::client::{Admin, Committed, Error};
use crate::ordered::SharedSort;

/// The number of groups that are named.
const NAMED_GROUPS: usize = 10;

/// The offsets that a trim deletes, by partition.
type Deleted = HashMap<u32, Range<i64>>;

/// A failure does not fail the preview, but must not look like an all-clear.
pub(super) fn warn(admin: &mut Admin, topic: &str, deleted: &Deleted) {
    let mut losses = match losses(admin, topic, deleted) {
        Ok(losses) => losses,
        Err(error) => return log::warn!("cannot tell which groups would lose records: {error}"),
    };
    losses.order_by_key(|&(records, _)| Reverse(records));
    for (records, group) in losses.iter().take(NAMED_GROUPS) {
        let (group, records) = (as_word(group.as_bytes()), counted(records, "record"));
        log::warn!("group {group} would lose up to {records} that it has not read");
    }
    if let more @ 1.. = losses.len().saturating_sub(NAMED_GROUPS) {
        log::warn!("so would {}", counted(more, "more group"));
    }
    if let Ok(Some(hidden)) = admin.filtered_kinds()
        && hidden.iter().any(|kind| kind == "groups")
    {
        warn_of_hidden("groups");
    }
}

fn losses(admin: &mut Admin, topic: &str, deleted: &Deleted) -> Result<Vec<(u64, String)>, Error> {
    let mut losses = Vec::new();
    for group in admin.groups()?.into_iter().filter(|it| it.topics > 0) {
        let rows = match admin.committed(&group.name, topic) {
            // It was deleted since it was listed.
            Err(error) if error.is_refusal(ErrorCode::UnknownGroup) => continue,
            rows => rows?,
        };
        let is_reader = rows
            .iter()
            .any(|it| it.offset.is_some() || it.owner.is_some());
        let unread = |row: &Committed| {
            let range = deleted.get(&row.partition)?;
            u64::try_from(range.end - row.offset.unwrap_or(0).max(range.start)).ok()
        };
        let records: u64 = rows.iter().filter_map(unread).sum();
        if is_reader && records > 0 {
            losses.push((records, group.name));
        }
    }
    Ok(losses)
}
