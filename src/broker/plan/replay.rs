//! Plans the replay of a queue's failed jobs: which ones it covers, how each dead letter returns,
//! and why it stops.
//!
//! The letters may not fit into memory, so the plan is made one read at a time. A preview makes the
//! same decisions, and stores nothing.

use super::PlanRefusal;
use crate::api::kept::{KeptAction, ReplayRequest, WriteBack};
use crate::api::plan::Guard;
use crate::api::replay::{Letter, PartitionState, RefusedLetters, Replay, Route, Stop};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{
    ErrorCode, OffsetSpec, RequestError, Target, counted, invalid_request, offsets_text,
};
use crate::auth::{Operation, Resource, shell_command, shell_word};
use crate::broker::{Caller, reset_command};
use crate::util::ordered::SharedSort;
use crate::util::work::Budget;

/// The most topics that a refusal names.
const NAMED_TOPICS_MAX: usize = 5;

pub(crate) struct ReplayPlan {
    pub(crate) replay: Replay,
    write_back: WriteBack,
    /// Whether the request names the dead-letter topic.
    is_former_topic: bool,
}

impl ReplayPlan {
    /// Fixes the range of the dead letters, and replays the kept jobs unless this is a preview.
    pub(crate) fn start(
        request: &ReplayRequest,
        caller: &mut Caller<'_>,
    ) -> Result<Self, RequestError> {
        let (kept, is_former_topic) = (&request.kept, request.dead_letter_topic.is_some());
        if kept.job.is_some() && is_former_topic {
            return Err(invalid_request(
                "a single job must be a kept one, so omit the dead-letter topic",
            ));
        }
        let topic = match &request.dead_letter_topic {
            Some(former) => Some(former.clone()),
            None => current_topic(&kept.queue, caller)?.filter(|_| kept.job.is_none()),
        };
        let sources = caller.queue_sources(&kept.queue)?.into_iter();
        let name = topic.clone().unwrap_or_default();
        let mut plan = Self {
            replay: Replay::new(&kept.queue, name, sources, kept.is_dry_run),
            write_back: request.write_back,
            is_former_topic,
        };
        // These ends are fixed before any job runs, so one that fails again waits for the next replay.
        if let Some(topic) = topic {
            let offline = caller.offline_partitions(topic.as_bytes());
            let count = match caller.find_partition_count(topic.as_bytes()) {
                // Failed jobs are waiting for the topic, and the kept ones can be replayed meanwhile.
                Err(error) if error.code == ErrorCode::UnknownTopic && !is_former_topic => 0,
                count => count?,
            };
            for partition in 0..count {
                let is_online = !offline.contains(&partition);
                let state = is_online.then(|| plan.partition_state(partition, caller));
                plan.replay.add_partition(partition, state.transpose()?);
            }
        }
        if !is_former_topic {
            plan.replay.summary.tallies = caller.change_kept(kept, KeptAction::Replay)?;
        }
        Ok(plan)
    }

    /// The state of a partition of the dead-letter topic.
    pub(crate) fn partition_state(
        &self,
        partition: u32,
        caller: &mut Caller<'_>,
    ) -> Result<PartitionState, RequestError> {
        let Replay { group, topic, .. } = &self.replay;
        let source = Target {
            topic: topic.as_bytes(),
            partition: Some(partition),
        };
        Ok(PartitionState {
            topic_id: caller.topic_uuid(source.topic),
            earliest: caller.resolve(source, OffsetSpec::Earliest)?,
            latest: caller.resolve(source, OffsetSpec::Latest)?,
            committed: caller
                .committed_offset(group, topic, partition)?
                .map(|committed| committed.offset),
        })
    }

    /// Compares letters with their originals, in the order of those, until the budget is spent.
    /// Returns false if the session must wait for the disk.
    pub(crate) fn route(
        &mut self,
        caller: &mut Caller<'_>,
        budget: Budget,
    ) -> Result<bool, RequestError> {
        let (queue, write_back) = (self.replay.queue.clone(), self.write_back);
        let mut letters: Vec<_> = self.replay.unrouted().collect();
        letters.order_by(|a, b| origin(a).cmp(&origin(b)));
        for mut rest in
            letters.chunk_by_mut(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition))
        {
            let mut fallback = None;
            while !rest.is_empty() {
                let found = if write_back == WriteBack::Always {
                    vec![false; rest.len()]
                } else {
                    let letters: Vec<&Letter> = rest.iter().map(|letter| &**letter).collect();
                    caller.find_originals(&queue, &letters)?
                };
                if found.is_empty() {
                    return Ok(false);
                }
                let routed = rest.split_off_mut(..found.len()).unwrap_or_default();
                for (letter, has_original) in routed.iter_mut().zip(found) {
                    letter.route = Some(if has_original {
                        Route::Offer
                    } else {
                        *fallback.get_or_insert_with(|| {
                            let is_refused = write_back == WriteBack::IfUnshared
                                && caller.other_readers(&queue, &letter.topic).is_some();
                            if is_refused {
                                Route::Refused
                            } else {
                                Route::WriteBack
                            }
                        })
                    });
                }
                if budget.is_spent() {
                    return Ok(true);
                }
            }
        }
        Ok(true)
    }

    /// The error for a stop in this partition of the dead-letter topic.
    pub(crate) fn explain(&self, stop: Stop, partition: u32, caller: &Caller<'_>) -> RequestError {
        let topic = &self.replay.topic;
        match stop {
            Stop::Replaced => invalid_request(format!(
                "{topic} was deleted during the replay, or the replay's position was moved back; replay again"
            )),
            Stop::Blocked(offset, cause) => RequestError::new(
                cause.code,
                format!(
                    "cannot return the dead letter at offset {offset} of {topic}/{partition}: {}. To skip it, preview `{}`",
                    cause.message,
                    self.skip_command(partition, offset + 1)
                ),
            ),
            Stop::Refused(refused) => self.refusal(&refused, caller),
        }
    }

    /// What the client is told when `error` ends the replay. It says what was done before.
    pub(crate) fn reason_for_stop(
        &mut self,
        error: RequestError,
        caller: &Caller<'_>,
    ) -> RequestError {
        // An error during the count is not why the replay has stopped.
        let refused = self.replay.take_refused();
        let mut error = refused.map_or(error, |refused| self.refusal(&refused, caller));
        let summary = &self.replay.summary;
        let mut done = counted(summary.jobs(), "job");
        if summary.skipped > 0 {
            done = format!("{done} and {}", counted(summary.skipped, "skipped range"));
        }
        let outcome = if self.replay.is_dry_run {
            format!("Nothing was changed; the replay would stop after {done}")
        } else {
            format!("The replay stopped after {done}")
        };
        error.message = format!("{}. {outcome}", error.message);
        error
    }

    fn refusal(&self, refused: &RefusedLetters, caller: &Caller<'_>) -> RequestError {
        let Replay { queue, topic, .. } = &self.replay;
        let repeats = refused.topics.iter().take(NAMED_TOPICS_MAX).map(|topic| {
            let readers = caller.other_readers(queue, topic);
            let readers = readers.unwrap_or_else(|| "other groups".to_owned());
            format!("in {topic} for {readers}")
        });
        let mut repeats: Vec<_> = repeats.collect();
        if refused.topics.len() > NAMED_TOPICS_MAX {
            repeats.push("in further topics".to_owned());
        }
        let waiting = match refused.waiting {
            0 => String::new(),
            count => format!(" They hold up {}.", counted(count, "other letter")),
        };
        let offsets = &refused.first_offsets;
        let message = format!(
            "cannot return {}{} to this queue alone: the original records are gone, differ, or expire within a day. \
             Writing the letters back would repeat them {}.{waiting} \
             To skip what comes first, {} of {topic}/{}, preview `{}`. To write them all back, preview `{}`",
            if refused.is_partial { "at least " } else { "" },
            counted(refused.count, "dead letter"),
            repeats.join(", and "),
            offsets_text(offsets.start, offsets.end - 1),
            refused.partition,
            self.skip_command(refused.partition, offsets.end),
            self.force_command()
        );
        PlanRefusal::new(Guard::RepeatsRecords, message).into()
    }

    fn skip_command(&self, partition: u32, offset: i64) -> String {
        let Replay { group, topic, .. } = &self.replay;
        reset_command(group.as_bytes(), &format!("{topic}/{partition}"), offset)
    }

    fn force_command(&self) -> String {
        let mut command = "mini-broker queues replay --force --dry-run".to_owned();
        if self.is_former_topic {
            let topic = shell_word(self.replay.topic.as_bytes());
            command = format!("{command} --dead-letter={topic}");
        }
        shell_command(&command, self.replay.queue.as_bytes())
    }
}

/// The queue's dead-letter topic. Only those who may see the queue's configs learn its name.
fn current_topic(queue: &str, caller: &mut Caller<'_>) -> Result<Option<String>, RequestError> {
    let group = Resource::Group(queue.as_bytes());
    if !caller.may(Operation::DescribeConfigs, group) {
        caller.check(Operation::Read, group)?;
    }
    let settings = caller.configure_queue(queue, &[])?;
    let setting = settings.iter().find(|one| one.name == DEAD_LETTER_TOPIC);
    let topic = setting.and_then(|setting| Some(setting.values.first()?.1.clone()));
    Ok(topic.filter(|topic| !topic.is_empty()))
}

fn origin(letter: &Letter) -> (&str, u32, i64) {
    (&letter.topic, letter.partition, letter.original_offset)
}
