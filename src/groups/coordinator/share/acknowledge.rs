//! Acknowledgements, by receipt or by a session's offsets. They apply at once, and the flush of the turn stores them.

use std::ops::Range;
use std::time::Duration;

use crate::api::share::{Ack, PartitionId, Receipt, SessionKey};
use crate::api::{RequestError, ShareFault, invalid_request};
use crate::groups::coordinator::Coordinator;
use crate::groups::state::Groups;
use crate::groups::state::configs::ShareConfig;
use crate::groups::state::share::SharePartition;
use crate::groups::state::share::spans::ShareId;
use crate::store::Ticket;
use crate::util::ordered::SharedSort;

/// The jobs of consecutive receipts.
#[derive(Debug)]
pub(crate) struct HeldJobs<'a> {
    id: ShareId,
    offsets: Range<i64>,
    pub(crate) partition: &'a SharePartition,
}

impl Groups {
    /// The jobs of the receipts, and an error for each receipt that holds none.
    pub(crate) fn find_receipts<'a>(
        &'a self,
        mut receipts: &'a [Receipt],
    ) -> impl Iterator<Item = Result<HeldJobs<'a>, RequestError>> {
        std::iter::from_fn(move || {
            let first = *receipts.split_off_first()?;
            let found = self.shares.spans.find(first).and_then(|(id, offsets)| {
                let mut end = offsets.start + 1;
                for next in first.and_following().skip(1) {
                    if end == offsets.end || receipts.first() != Some(&next) {
                        break;
                    }
                    receipts.split_off_first();
                    end += 1;
                }
                Some(HeldJobs {
                    id,
                    offsets: offsets.start..end,
                    partition: self.shares.get(id)?,
                })
            });
            Some(found.ok_or_else(|| {
                let message = format!("receipt {first} holds no job: it was used, its lock expired, or the broker restarted");
                RequestError::new(ShareFault::NotAcquired, message)
            }))
        })
    }
}

/// Jobs that an acknowledgement may change, with the config of their queue.
struct Checked {
    id: ShareId,
    offsets: Range<i64>,
    config: ShareConfig,
}

impl Coordinator<'_> {
    /// Acknowledges all receipts or none.
    pub(crate) fn acknowledge_receipts(
        &mut self,
        receipts: &[Receipt],
        ack: Ack<'_>,
        mono: Duration,
    ) -> Result<Ticket, RequestError> {
        self.store.logs().check_state_logs()?;
        let mut runs = Vec::<Checked>::new();
        for jobs in self.groups.find_receipts(receipts) {
            let HeldJobs {
                id,
                offsets,
                partition,
            } = jobs?;
            let config = match runs.last() {
                Some(last) if last.id.group == id.group => last.config,
                _ => self.groups.configs.share(&partition.group),
            };
            check_allowed(ack, &config)?;
            runs.push(Checked {
                id,
                offsets,
                config,
            });
        }
        runs.order_by_key(|run| (run.id, run.offsets.start));
        // A repeated receipt counts once.
        runs.dedup_by(|later, earlier| {
            let overlaps = later.id == earlier.id && later.offsets.start < earlier.offsets.end;
            if overlaps {
                earlier.offsets.end = earlier.offsets.end.max(later.offsets.end);
            }
            overlaps
        });
        for run in runs {
            let shares = &mut self.groups.shares;
            shares.acknowledge(run.id, run.offsets, ack, &run.config, mono);
        }
        Ok(Ticket::done(!matches!(ack, Ack::Renew { .. })))
    }

    /// Acknowledges all ranges or none. They must not overlap.
    pub(crate) fn acknowledge_ranges(
        &mut self,
        key: &SessionKey,
        partition: PartitionId,
        acks: &[(Range<i64>, Ack<'_>)],
        mono: Duration,
    ) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        let id = self.find_shared(&key.group, partition)?;
        let (config, shares) = (
            self.groups.configs.share(&key.group),
            &mut self.groups.shares,
        );
        let holder = shares.sessions.get(key)?.holder;
        for (offsets, ack) in acks {
            check_allowed(*ack, &config)
                .map_err(|error| RequestError::new(ShareFault::NotAcquired, error.message))?;
            shares.check_held(id, offsets, holder)?;
        }
        for (offsets, ack) in acks {
            shares.acknowledge(id, offsets.clone(), *ack, &config, mono);
        }
        Ok(())
    }
}

fn check_allowed(ack: Ack<'_>, config: &ShareConfig) -> Result<(), RequestError> {
    if matches!(ack, Ack::Renew { .. }) && !config.may_renew {
        return Err(invalid_request(
            "locks cannot be renewed: the group has share.renew.acknowledge.enable=false",
        ));
    }
    Ok(())
}
