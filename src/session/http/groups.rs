//! Consumer groups of both kinds.

#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::rc::Rc;

use crate::api::{GroupMember, Now, ResourceType, Target};
use crate::broker::{Caller, TopicLags};
use crate::fs::Fs;
use crate::json;
use crate::session::diagnosis;
use crate::session::listing::is_piece_full;
use crate::work::{self, Budget};

use super::fault::{Fault, end_listing};

/// `/api/groups`: a list that is made in pieces.
#[derive(Debug, Default)]
pub(super) struct GroupList {
    /// The last group that was listed.
    after: Option<Rc<[u8]>>,
}

/// `/api/groups/G`: its partitions come in pieces.
#[derive(Debug)]
pub(super) struct GroupPage {
    group: Vec<u8>,
    topics: Vec<Rc<str>>,
    members: Vec<GroupMember>,
    /// The place in `members` of who has a partition.
    owners: HashMap<(Rc<str>, u32), usize>,
    head: Option<Vec<u8>>,
    /// The place in `topics` and the partition that come next.
    next: (usize, u32),
    is_begun: bool,
    now: Now,
}

impl GroupList {
    pub(super) fn write<F: Fs>(
        &mut self,
        caller: &Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        let mut lags = TopicLags::default();
        if self.after.is_none() {
            out.extend_from_slice(b"{\"groups\":[");
        }
        while let Some(group) = caller.group_after(self.after.as_deref()) {
            if is_piece_full(budget, out) {
                return false;
            }
            if self.after.is_some() {
                out.push(b',');
            }
            write_group(&group, caller, &mut lags, out);
            self.after = Some(group);
        }
        out.push(b']');
        end_listing(&[ResourceType::Group, ResourceType::Topic], caller, out);
        true
    }
}

fn write_group<F: Fs>(
    group: &[u8],
    caller: &Caller<'_, F>,
    lags: &mut TopicLags,
    out: &mut Vec<u8>,
) {
    let overview = caller.group_overview(group).ok();
    json::object(out, |object| {
        object.bytes("group", Some(group));
        let (Some(overview), Ok(summary)) = (&overview, caller.group_summary(group)) else {
            return;
        };
        let topics = overview.topics.iter();
        let lag: u64 = topics.map(|topic| caller.lag_in(group, topic, lags)).sum();
        object
            .some_text("protocol", overview.protocol.as_deref())
            .text("state", summary.state_name())
            .number("members", overview.members)
            .value("topics", |out| {
                json::list(&overview.topics, out, |topic, out| json::string(topic, out));
            })
            .number("lag", lag)
            .text("type", summary.kind.name());
        if let Ok(diagnosis) = caller.diagnose(group, lags) {
            object
                .number("held", diagnosis.held)
                .text("cause", diagnosis.cause.words().0)
                .flag("problem", diagnosis.is_problem);
        }
    });
}

impl GroupPage {
    pub(super) fn new<F: Fs>(group: &[u8], caller: &Caller<'_, F>) -> Result<Self, Fault> {
        let overview = caller.group_overview(group)?;
        let members = caller.group_members(group)?;
        let summary = caller.group_summary(group)?;
        let found = caller.diagnose(group, &mut TopicLags::default())?;
        let mut owners = HashMap::new();
        for (at, member) in members.iter().enumerate() {
            for (topic, number) in &member.partitions {
                owners.insert((Rc::clone(topic), *number), at);
            }
        }
        let mut head = Vec::new();
        json::object(&mut head, |object| {
            object
                .bytes("group", Some(group))
                .text("state", summary.state_name())
                .some_text("protocol", overview.protocol.as_deref())
                .some_text("assignor", overview.assignor.as_deref())
                .text("type", summary.kind.name())
                .value("diagnosis", |out| {
                    json::object(out, |all| diagnosis::write(group, &found, all));
                })
                .value("members", |out| json::list(&members, out, write_member));
        });
        Ok(Self {
            group: group.to_owned(),
            topics: overview.topics,
            members,
            owners,
            head: Some(head),
            next: (0, 0),
            is_begun: false,
            now: caller.now(),
        })
    }

    pub(super) fn write<F: Fs>(
        &mut self,
        caller: &mut Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        if let Some(head) = self.head.take() {
            out.extend_from_slice(head.strip_suffix(b"}").unwrap_or(&head));
            out.extend_from_slice(b",\"partitions\":[");
        }
        while let Some(topic) = self.topics.get(self.next.0).cloned() {
            if self.next.1 >= caller.partition_count(topic.as_bytes()).unwrap_or(0) {
                self.next = (self.next.0 + 1, 0);
                continue;
            }
            if is_piece_full(budget, out) {
                return false;
            }
            self.write_partition(&topic, self.next.1, caller, out);
            self.next.1 += 1;
        }
        out.push(b']');
        end_listing(&[ResourceType::Topic], caller, out);
        true
    }

    fn write_partition<F: Fs>(
        &mut self,
        topic: &Rc<str>,
        number: u32,
        caller: &mut Caller<'_, F>,
        out: &mut Vec<u8>,
    ) {
        work::charge(work::CALL);
        let Ok(progress) = caller.group_progress(&self.group, topic, number) else {
            return;
        };
        let jobs = caller.share_progress(&self.group, topic, number);
        // The first record that is not committed says for how long it has waited.
        let waits_since = if progress.lag() > 0 {
            work::charge(work::FILE);
            let target = Target {
                topic: topic.as_bytes(),
                partition: Some(number),
            };
            caller.timestamp_at(target, jobs.map_or(progress.next, |jobs| jobs.start))
        } else {
            None
        };
        let age = waits_since.map(|since| self.now.wall_ms.saturating_sub(since).max(0));
        let owner = self.owners.get(&(Rc::clone(topic), number));
        let owner = owner.and_then(|at| self.members.get(*at));
        if std::mem::replace(&mut self.is_begun, true) {
            out.push(b',');
        }
        json::object(out, |object| {
            object
                .text("topic", topic)
                .number("partition", number)
                .some_number("committed", progress.committed)
                .number("latest", progress.latest)
                .number("lag", progress.lag())
                .some_number("lag_ms", age)
                .some_text("owner", owner.map(|member| &*member.name));
            if let Some(jobs) = jobs {
                for (state, count) in jobs.by_state() {
                    object.number(state, count);
                }
            }
            object.number("held", caller.held_back(topic, number));
        });
    }
}

fn write_member(member: &GroupMember, out: &mut Vec<u8>) {
    json::object(out, |object| {
        object
            .text("member", &member.name)
            .some_text("client", member.client.as_deref())
            .text("host", &member.host)
            .value("partitions", |out| {
                json::list(&member.partitions, out, |(topic, number), out| {
                    out.push(b'[');
                    json::string(topic, out);
                    out.push(b',');
                    json::integer(*number, out);
                    out.push(b']');
                });
            });
    });
}
