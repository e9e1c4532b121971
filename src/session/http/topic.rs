//! One topic: its settings, its partitions, the groups that read it, what retention takes next. It is made in pieces.

#![forbid(unsafe_code)]

use std::rc::Rc;

use crate::api::{
    ConfigSource, PartitionOverview, Request as Ask, ResourceType, Response, RetentionOutlook,
    Target,
};
use crate::broker::{Caller, TopicLags};
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;
use crate::session::listing::is_piece_full;
use crate::work::{self, Budget};

use super::fault::{Fault, end_listing};
use super::{Context, parameters};

/// `/api/topics/T`.
#[derive(Debug)]
pub(super) struct TopicPage {
    topic: String,
    head: Option<Vec<u8>>,
    /// The partition that comes next.
    partition: u32,
    /// What retention takes next of those before it.
    outlook: Option<(u32, RetentionOutlook)>,
    groups: Groups,
}

/// Where the list of groups stands.
#[derive(Debug)]
enum Groups {
    /// It is not begun.
    Before,
    /// The last group that was looked at, and whether any is listed.
    After(Option<Rc<[u8]>>, bool),
}

impl TopicPage {
    pub(super) fn new<F: Fs>(
        topic: &[u8],
        query: Query<'_>,
        context: &mut Context<'_, F>,
    ) -> Result<Self, Fault> {
        let [] = parameters::named(query, [])?;
        let described = context.ask(&Ask::Describe(topic))?;
        let topic = String::from_utf8_lossy(topic).into_owned();
        let mut head = Vec::new();
        json::object(&mut head, |object| {
            object.text("name", &topic);
            if let Response::Described { configs, .. } = &described {
                object.value("configs", |out| json::list(configs, out, write_config));
            }
        });
        Ok(Self {
            topic,
            head: Some(head),
            partition: 0,
            outlook: None,
            groups: Groups::Before,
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
            write_offline(caller.offline_partitions(self.topic.as_bytes()), out);
            out.extend_from_slice(b",\"partitions\":[");
        }
        if !self.write_partitions(caller, budget, out) || !self.write_groups(caller, budget, out) {
            return false;
        }
        out.extend_from_slice(b",\"retention\":");
        match &self.outlook {
            None => out.extend_from_slice(b"null"),
            Some((partition, outlook)) => json::object(out, |object| {
                object
                    .some_number("next_at", outlook.at)
                    .number("partition", *partition)
                    .number("segment", outlook.segment)
                    .number("bytes", outlook.bytes)
                    .text("reason", outlook.reason);
            }),
        }
        end_listing(&[ResourceType::Group], caller, out);
        true
    }

    /// Returns whether all are written.
    fn write_partitions<F: Fs>(
        &mut self,
        caller: &mut Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        if matches!(self.groups, Groups::After(..)) {
            return true;
        }
        loop {
            let partition = self.partition;
            let target = Target {
                topic: self.topic.as_bytes(),
                partition: Some(partition),
            };
            let Ok(overview) = caller.partition_overview(target) else {
                break;
            };
            if is_piece_full(budget, out) {
                return false;
            }
            // The first look at a segment opens its time index.
            work::charge(work::FILE);
            let outlook = caller.retention_outlook(target).ok().flatten();
            self.outlook = sooner(self.outlook, outlook.map(|outlook| (partition, outlook)));
            if partition > 0 {
                out.push(b',');
            }
            json::object(out, |object| {
                write_overview(&overview, object);
                object.number("segments", overview.info.segments);
            });
            self.partition += 1;
        }
        out.extend_from_slice(b"],\"groups\":[");
        self.groups = Groups::After(None, false);
        true
    }

    /// Returns whether all are written.
    fn write_groups<F: Fs>(
        &mut self,
        caller: &Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        let Groups::After(after, is_begun) = &mut self.groups else {
            return true;
        };
        let mut lags = TopicLags::default();
        while let Some(group) = caller.group_after(after.as_deref()) {
            if is_piece_full(budget, out) {
                return false;
            }
            work::charge(work::CALL);
            if caller.has_group_in(&group, &self.topic) {
                let lag = caller.lag_in(&group, &self.topic, &mut lags);
                let members = caller
                    .group_overview(&group)
                    .map_or(0, |group| group.members);
                if std::mem::replace(is_begun, true) {
                    out.push(b',');
                }
                json::object(out, |object| {
                    object
                        .bytes("group", Some(&group))
                        .number("lag", lag)
                        .number("members", members);
                });
            }
            *after = Some(group);
        }
        out.push(b']');
        true
    }
}

/// What retention takes sooner: what waits for no time goes before what does.
fn sooner(
    one: Option<(u32, RetentionOutlook)>,
    other: Option<(u32, RetentionOutlook)>,
) -> Option<(u32, RetentionOutlook)> {
    let both = one.into_iter().chain(other);
    // `retention.bytes` without a time may mean that the size is not reached.
    both.min_by_key(|(_, outlook)| match outlook.reason {
        "log start" => (0, 0),
        _ => (1, outlook.at.unwrap_or(i64::MAX)),
    })
}

pub(super) fn write_config(config: &(&'static str, String, ConfigSource), out: &mut Vec<u8>) {
    let (name, value, source) = config;
    json::object(out, |object| {
        object
            .text("name", name)
            .text("value", value)
            .text("source", source.word());
    });
}

/// The members that a partition has on its own page, too.
pub(super) fn write_overview(overview: &PartitionOverview, object: &mut json::Object<'_>) {
    let (info, traffic) = (&overview.info, &overview.traffic);
    object
        .number("partition", info.partition)
        .number("earliest", info.earliest)
        .number("latest", info.latest)
        .number("records", overview.records)
        .number("bytes", info.bytes)
        .text("health", info.health.word())
        .number("records_in", traffic.records_in)
        .number("bytes_in", traffic.bytes_in)
        .number("records_out", traffic.records_out)
        .number("bytes_out", traffic.bytes_out);
}

/// Appends the member `offline` to an object, unless the list is empty.
pub(super) fn write_offline(partitions: impl IntoIterator<Item = u32>, out: &mut Vec<u8>) {
    let numbers: Vec<_> = partitions
        .into_iter()
        .map(|number| number.to_string())
        .collect();
    if !numbers.is_empty() {
        out.extend_from_slice(format!(",\"offline\":[{}]", numbers.join(",")).as_bytes());
    }
}
