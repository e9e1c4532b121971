//! Groups of Kafka's consumer protocol, and group configs.

use std::collections::BTreeSet;

use super::Caller;
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{
    Code, GroupDetails, GroupFault, GroupKind, Heartbeat, HeartbeatFault, HeartbeatReply,
    Membership, RequestError, ResourceType, quoted,
};
use crate::auth::Operation::{AlterConfigs, Describe, DescribeConfigs, Read};
use crate::auth::Principal;
use crate::auth::Resource::{Group, Topic};
use crate::broker::Activity;
use crate::broker::configs::Setting;
use crate::broker::groups::check_name;
use crate::fs::Fs;

impl<F: Fs> Caller<'_, F> {
    pub(crate) fn consumer_heartbeat(
        &mut self,
        request: Heartbeat<'_>,
    ) -> Result<HeartbeatReply, RequestError> {
        let (now, group) = (self.now(), Group(request.group.as_bytes()));
        let topics = request
            .topics
            .unwrap_or_default()
            .iter()
            .map(|topic| topic.as_bytes());
        self.observe(group.name(), Activity::Membership, topics);
        let broker = self.view(Read, group)?;
        for topic in request.topics.unwrap_or_default() {
            self.check(Describe, Topic(topic.as_bytes()))?;
        }
        let mut hidden = BTreeSet::new();
        if broker
            .groups
            .heartbeat
            .may_match_regex(&request, &broker.store.topics, now.mono)
        {
            let names = broker.store.topics.iter().map(|topic| &topic.name);
            hidden.extend(
                names
                    .filter(|name| !self.sees(Topic(name.as_bytes())))
                    .cloned(),
            );
        }
        self.authorize(Read, group)?
            .coordinator()
            .consumer_heartbeat(request, &hidden, now)
    }

    /// A consumer group or share group with its Kafka members.
    pub(crate) fn group_details(
        &self,
        group: &str,
        kind: GroupKind,
    ) -> Result<GroupDetails<'_>, RequestError> {
        let broker = self.view(Describe, Group(group.as_bytes()))?;
        let summary = broker.groups.group_summary(group.as_bytes());
        if summary.kind != kind {
            let message = format!(
                "there is no group {} of type {}",
                quoted(group.as_bytes()),
                kind.name()
            );
            return Err(RequestError::new(
                Code::Group(GroupFault::UnknownGroup),
                message,
            ));
        }
        let mut details = broker.groups.heartbeat.details(group, summary);
        // The group itself notices a deleted topic only at the next heartbeat.
        for member in &mut details.members {
            for partitions in [&mut member.assignment, &mut member.target] {
                partitions.retain(|&(id, _)| broker.store.topics.find_uuid(id).is_some());
            }
        }
        if !details
            .topics
            .values()
            .all(|topic| self.sees(Topic(topic.as_bytes())))
        {
            let message = "the group reads topics that you may not describe";
            return Err(RequestError::new(
                Code::NotAuthorized(ResourceType::Topic),
                message,
            ));
        }
        Ok(details)
    }

    pub(crate) fn is_consumer_group(&self, group: &str) -> bool {
        self.if_visible(Group(group.as_bytes()))
            .is_some_and(|broker| broker.groups.heartbeat.contains(group))
    }

    /// A member of a consumer group needs its current epoch to fetch offsets. Other clients need none.
    pub(crate) fn check_offset_fetch(
        &self,
        group: &str,
        member: Option<&str>,
        epoch: i32,
    ) -> Result<(), RequestError> {
        let broker = self.view(Describe, Group(group.as_bytes()))?;
        broker.store.check_commits()?;
        let membership = Membership {
            group,
            member: member.unwrap_or_default(),
            instance: None,
            generation: epoch,
        };
        match broker.groups.heartbeat.check_epoch(&membership) {
            _ if membership.member.is_empty() && epoch < 0 => Ok(()),
            Some(Err(GroupFault::IllegalGeneration)) => {
                Err(RequestError::new(HeartbeatFault::StaleEpoch, ""))
            }
            checked => Ok(checked.unwrap_or(Ok(()))?),
        }
    }

    pub(crate) fn group_settings(&self, group: &str) -> Result<Vec<Setting>, RequestError> {
        let broker = self.view(DescribeConfigs, Group(group.as_bytes()))?;
        broker.store.check_commits()?;
        check_name(group.as_bytes())?;
        Ok(broker.groups.configs.settings(group))
    }

    /// The groups that have configs of their own.
    pub(crate) fn configured_groups(&self) -> impl Iterator<Item = &str> {
        self.visible(
            |broker| broker.groups.configs.groups(),
            |id| Group(id.as_bytes()),
        )
    }

    /// A value of `default` removes an override.
    pub(crate) fn alter_group_configs(
        &mut self,
        group: &str,
        changes: &[(&str, &str)],
        validate_only: bool,
    ) -> Result<(), RequestError> {
        let now = self.now();
        if changes.iter().any(|(name, _)| *name == DEAD_LETTER_TOPIC) {
            let configs = &self
                .view(AlterConfigs, Group(group.as_bytes()))?
                .groups
                .configs;
            if let Some(topic) = configs.altered(group, changes)?.get(DEAD_LETTER_TOPIC) {
                self.check_dead_letter_topic(group, topic)?;
            }
        }
        let identity = self.identity();
        let is_restricted = self.general().is_protected() && identity.principal != Principal::Owner;
        let peer = identity.principal.peer(None);
        let subject = peer.subject.map(|subject| format!("\n{subject}"));
        let user = is_restricted.then(|| {
            format!(
                "{}@{}{}",
                peer.user,
                identity.host(),
                subject.unwrap_or_default()
            )
        });
        self.authorize_change(AlterConfigs, Group(group.as_bytes()))?
            .coordinator()
            .alter_group_configs(group, changes, user, validate_only, now)
    }
}
