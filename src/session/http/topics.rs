//! The list of topics.

#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::rc::Rc;

use crate::api::{ResourceType, TopicSummary};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;
use crate::session::listing::is_piece_full;
use crate::work::{self, Budget};

use super::fault::{Fault, end_listing};
use super::parameters;

/// Topics that one answer lists at most.
const TOPICS_MAX: u64 = 1000;

/// `/api/topics`: a list that is made in pieces.
#[derive(Debug)]
pub(super) struct TopicList {
    /// The last name that was listed or asked to begin after.
    after: Option<Vec<u8>>,
    /// How many more may be listed.
    left: u64,
    /// Whether the list is open, and whether it has a topic.
    is_open: bool,
    is_begun: bool,
    groups: GroupCount,
}

/// How many groups read each topic. They are counted before the list begins: a topic does not know its groups.
#[derive(Debug, Default)]
struct GroupCount {
    by_topic: HashMap<String, u64>,
    /// The last group that was counted.
    after: Option<Rc<[u8]>>,
    is_done: bool,
}

impl GroupCount {
    /// Goes on counting; returns whether all are counted.
    fn go_on<F: Fs>(&mut self, caller: &Caller<'_, F>, budget: Budget) -> bool {
        while !self.is_done {
            if budget.is_spent() {
                return false;
            }
            let Some(group) = caller.group_after(self.after.as_deref()) else {
                self.is_done = true;
                break;
            };
            for topic in caller.topics_of_group(&group) {
                work::charge(work::CALL);
                *self.by_topic.entry(topic.to_owned()).or_default() += 1;
            }
            work::charge(work::CALL);
            self.after = Some(group);
        }
        true
    }
}

/// `/api/topics`.
pub(super) fn list(query: Query<'_>) -> Result<TopicList, Fault> {
    let [after, limit] = parameters::named(query, ["after", "limit"])?;
    let left = parameters::number("limit", &limit, (1, TOPICS_MAX), TOPICS_MAX)?;
    Ok(TopicList {
        after: after.map(std::borrow::Cow::into_owned),
        left,
        is_open: false,
        is_begun: false,
        groups: GroupCount::default(),
    })
}

impl TopicList {
    pub(super) fn write<F: Fs>(
        &mut self,
        caller: &Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        if !self.groups.go_on(caller, budget) {
            return false;
        }
        if !std::mem::replace(&mut self.is_open, true) {
            out.extend_from_slice(b"{\"topics\":[");
        }
        while self.left > 0 {
            if is_piece_full(budget, out) {
                return false;
            }
            let Some(topic) = caller.topic_after(self.after.as_deref()) else {
                break;
            };
            if std::mem::replace(&mut self.is_begun, true) {
                out.push(b',');
            }
            let groups = self.groups.by_topic.get(&topic.info.name);
            write_topic(&topic, groups.copied().unwrap_or(0), out);
            work::charge(topic.info.partitions as usize * work::CALL);
            self.after = Some(topic.info.name.into_bytes());
            self.left -= 1;
        }
        let after = self.after.as_deref();
        let has_more = caller.topic_after(after).is_some();
        let next = after.filter(|_| has_more).map(String::from_utf8_lossy);
        out.extend_from_slice(b"],\"next\":");
        match next {
            Some(name) => json::string(&name, out),
            None => out.extend_from_slice(b"null"),
        }
        end_listing(&[ResourceType::Topic, ResourceType::Group], caller, out);
        true
    }
}

fn write_topic(topic: &TopicSummary, groups: u64, out: &mut Vec<u8>) {
    let (info, traffic) = (&topic.info, &topic.traffic);
    json::object(out, |object| {
        object
            .text("name", &info.name)
            .number("partitions", info.partitions)
            .number("records", info.records)
            .number("bytes", info.bytes)
            .number("records_in", traffic.records_in)
            .number("bytes_in", traffic.bytes_in)
            .number("records_out", traffic.records_out)
            .number("bytes_out", traffic.bytes_out)
            .text("cleanup_policy", topic.cleanup_policy)
            .text("health", topic.health.word())
            .number("groups", groups);
    });
}
