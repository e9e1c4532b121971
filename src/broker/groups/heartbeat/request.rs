//! What a heartbeat must contain, how it changes a member's profile, and which topics its names and regex resolve to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regex_lite::{Regex, RegexBuilder};

use super::HeartbeatGroups;
use super::group::{Group, MemberKey};
use crate::api::{Heartbeat, HeartbeatFault, MemberProfile, RequestError, quoted};
use crate::broker::groups::NAME_BYTES_MAX;
use crate::broker::groups::ownership::Assignor;
use crate::broker::registry::{Topic, Topics};

/// Estimated overhead of a member.
const MEMBER_BYTES: usize = 2048;
/// Estimated overhead of a string.
const STRING_BYTES: usize = 64;

/// The size limit of a compiled regex, which bounds the time of a match.
const REGEX_BYTES_MAX: usize = 64 * 1024;

/// The work of matching one name, for each byte of the regex.
const MATCH_COST: usize = 100;

/// Subscriptions are resolved again after this time even if no topic changed, because access rights may have.
const RESOLVE_INTERVAL: Duration = Duration::from_mins(10);

/// A regex that matches whole names.
fn compile(pattern: &str) -> Result<Regex, regex_lite::Error> {
    let build = |pattern: &str| {
        RegexBuilder::new(pattern)
            .size_limit(REGEX_BYTES_MAX)
            .build()
    };
    // Checked alone first: `a)(b` would be valid inside the parentheses.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Checks what does not depend on the group's state.
pub(in crate::broker) fn validate(request: &Heartbeat<'_>) -> Result<(), RequestError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let is_join = request.epoch == Heartbeat::JOIN;
    if is_join && request.rebalance_timeout_ms.is_none() {
        // librdkafka can send such a partial heartbeat after it left. Kafka's INVALID_REQUEST is fatal to it; on this error it rejoins.
        return Err(RequestError::new(
            HeartbeatFault::UnknownMember,
            "joining needs a rebalance timeout",
        ));
    }
    let problems = [
        (
            is_blank(request.group) || request.group.len() > NAME_BYTES_MAX,
            "the group id must have 1 to 249 bytes",
        ),
        (
            !is_join && is_blank(request.member),
            "the member id must not be empty",
        ),
        (
            request.instance.is_some_and(is_blank),
            "the instance id must not be empty",
        ),
        (
            request.rack.is_some_and(is_blank),
            "the rack id must not be empty",
        ),
        (
            request.epoch < Heartbeat::LEAVE_STATIC,
            "the member epoch must be -2 or more",
        ),
        (
            request.epoch == Heartbeat::LEAVE_STATIC && request.instance.is_none(),
            "leaving with epoch -2 needs an instance id",
        ),
        (
            is_join && request.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
            "joining needs an empty list of owned partitions",
        ),
        (
            is_join && request.topics.is_none() && request.regex.is_none(),
            "joining needs topic names or a regex",
        ),
    ];
    if let Some((_, problem)) = problems.into_iter().find(|(applies, _)| *applies) {
        return Err(RequestError::new(HeartbeatFault::InvalidRequest, problem));
    }
    if let Some(name) = request.assignor
        && Assignor::named(name).is_none()
    {
        let message = format!(
            "assignor '{}' is not supported; use uniform or range",
            quoted(name.as_bytes())
        );
        return Err(RequestError::new(
            HeartbeatFault::UnsupportedAssignor,
            message,
        ));
    }
    if let Some(regex) = request.regex
        && let Err(error) = compile(regex)
    {
        let message = format!(
            "invalid topic regex '{}': {error}",
            quoted(regex.as_bytes())
        );
        return Err(RequestError::new(HeartbeatFault::InvalidRegex, message));
    }
    Ok(())
}

/// The profile after a heartbeat; `None` if it stays the same.
pub(super) fn updated(old: &MemberProfile, request: &Heartbeat<'_>) -> Option<MemberProfile> {
    let texts = request.rack.or(request.regex).or(request.assignor);
    if texts.is_none() && request.topics.is_none() && request.rebalance_timeout_ms.is_none() {
        return None;
    }
    let keep = |new: Option<&str>, old: Option<&str>| new.or(old).map(str::to_owned);
    let topics: Option<BTreeSet<String>> = request
        .topics
        .map(|names| names.iter().map(|&name| name.into()).collect());
    let new = MemberProfile {
        instance: old.instance.clone(),
        rack: keep(request.rack, old.rack.as_deref()),
        client: request.client.to_owned(),
        host: request.host.to_owned(),
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(old.rebalance_timeout_ms),
        topics: topics.unwrap_or_else(|| old.topics.clone()),
        regex: request.regex.unwrap_or(&old.regex).to_owned(),
        assignor: keep(request.assignor, old.assignor.as_deref()),
    };
    (new != *old).then_some(new)
}

/// The memory of a member that joins with this heartbeat.
pub(super) fn bytes(request: &Heartbeat<'_>) -> usize {
    let optional = [request.instance, request.rack, request.regex]
        .into_iter()
        .flatten();
    let topics = request.topics.unwrap_or_default().iter().copied();
    member_bytes(
        optional
            .chain([request.member, request.client])
            .chain(topics),
    )
}

/// The memory of a member.
pub(super) fn profile_bytes(id: &str, profile: &MemberProfile) -> usize {
    let optional = profile.instance.iter().chain(&profile.rack);
    let texts = optional
        .chain([&profile.client, &profile.regex])
        .chain(&profile.topics);
    member_bytes(texts.map(String::as_str).chain([id]))
}

fn member_bytes<'a>(texts: impl Iterator<Item = &'a str>) -> usize {
    MEMBER_BYTES + texts.map(|text| STRING_BYTES + text.len()).sum::<usize>()
}

/// The topics, as the sender of a heartbeat sees them.
pub(in crate::broker) struct Catalog<'a> {
    pub(in crate::broker) topics: &'a Topics,
    /// Topics that no regex may match.
    pub(in crate::broker) hidden: &'a BTreeSet<Box<str>>,
}

impl<'a> Catalog<'a> {
    fn matching(&self, pattern: &str) -> Vec<&'a Topic> {
        if !pattern.is_empty()
            && let Ok(regex) = compile(pattern)
        {
            let matches =
                |topic: &&Topic| regex.is_match(&topic.name) && !self.hidden.contains(&topic.name);
            crate::work::charge(self.topics.len() * pattern.len() * MATCH_COST);
            return self.topics.iter().filter(matches).collect();
        }
        Vec::new()
    }
}

impl HeartbeatGroups {
    /// Whether this heartbeat may evaluate a regex, and so needs [`Catalog::hidden`].
    pub(in crate::broker) fn may_match_regex(
        &self,
        request: &Heartbeat<'_>,
        topics: &Topics,
        mono: Duration,
    ) -> bool {
        request.regex.is_some_and(|regex| !regex.is_empty())
            || self.groups.get(request.group).is_some_and(|group| {
                let may_resolve = request.topics.is_some()
                    || request.assignor.is_some()
                    || !group.is_resolved(topics.version(), mono);
                may_resolve && group.tally.regexes > 0
            })
    }
}

impl Group {
    fn is_resolved(&self, version: u64, mono: Duration) -> bool {
        self.resolved
            .is_some_and(|(seen, at)| seen == version && mono < at + RESOLVE_INTERVAL)
    }

    /// Resolves the subscription of the `changed` member, or of all members if the topics changed.
    pub(super) fn resolve_topics(
        &mut self,
        changed: Option<MemberKey>,
        catalog: &Catalog<'_>,
        mono: Duration,
    ) {
        let version = catalog.topics.version();
        let is_first = self.resolved.is_none() && !self.is_share;
        let is_current = self.is_resolved(version, mono);
        let members = match changed {
            _ if !is_current => {
                self.resolved = Some((version, mono));
                self.members.range(..)
            }
            Some(key) => self.members.range(key..=key),
            None => return,
        };
        let mut by_regex = BTreeMap::new();
        let mut is_changed = false;
        let mut by_subscription: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (&key, member) in members {
            by_subscription
                .entry((&member.profile.regex, &member.profile.topics))
                .or_default()
                .push(key);
        }
        for ((regex, names), keys) in by_subscription {
            let matched = by_regex
                .entry(regex)
                .or_insert_with(|| catalog.matching(regex));
            let named = names
                .iter()
                .filter_map(|name| catalog.topics.named(name.as_bytes()));
            let mut counts = BTreeMap::new();
            for topic in named.chain(matched.iter().copied()) {
                self.topics
                    .entry(topic.uuid)
                    .or_insert_with(|| (*topic.name).into());
                counts.insert(topic.uuid, topic.partition_count());
            }
            is_changed |= self.ownership.subscribe(keys, counts);
        }
        if is_first {
            // A restored group has no earlier subscriptions to compare with. It rebalances only if a partition has to move.
            if !self.ownership.assign(self.assignor()).is_empty() {
                self.raise_epoch("the broker restarted during a rebalance");
            }
        } else if is_changed {
            self.raise_epoch("a subscribed topic changed");
        }
    }
}
