//! Groups of both kinds for people who look at them.

#![forbid(unsafe_code)]

use std::rc::Rc;

use crate::api::{ApiError, GroupMember, GroupOverview, GroupProgress, GroupState, Target};
use crate::broker::Broker;
use crate::broker::groups::committed::offset_record::Place;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// The first group whose name comes after that one, or the first of all: a long list is made with it in pieces.
    #[must_use]
    pub fn group_after(&self, name: Option<&[u8]>) -> Option<Rc<[u8]>> {
        let known = self.groups.after(name);
        let classic = self.classic.after(name).map(str::as_bytes);
        match (known, classic) {
            (Some(known), Some(classic)) if **known <= *classic => Some(Rc::clone(known)),
            (_, Some(classic)) => Some(classic.into()),
            (known, None) => known.cloned(),
        }
    }

    /// Whether a group has consumers or committed offsets in a topic.
    #[must_use]
    pub fn has_group_in(&self, group: &[u8], topic: &str) -> bool {
        self.groups.committed.has_topic(group, topic) || self.groups.find(group, topic).is_some()
    }

    /// The topics in which a group has consumers or committed offsets, in order.
    pub fn topics_of_group(&self, group: &[u8]) -> impl Iterator<Item = &str> {
        self.groups.topics_of(group).into_iter()
    }

    /// A group.
    ///
    /// # Errors
    /// Nobody ever used it.
    pub fn group_overview(&self, group: &[u8]) -> Result<GroupOverview, ApiError> {
        self.check_known(group)?;
        let text = std::str::from_utf8(group).unwrap_or_default();
        let described = self.describe_group(text);
        let consumers = self.groups.members_of(group);
        let members = consumers + self.classic.members_of(text);
        let word = |word: &Rc<str>| (!word.is_empty()).then(|| Rc::clone(word));
        Ok(GroupOverview {
            protocol: if consumers > 0 {
                Some("line".into())
            } else {
                word(&described.kind)
            },
            assignor: word(&described.protocol),
            // A name that is no text is one of CONSUME's.
            state: match described.state {
                GroupState::Dead if consumers > 0 => GroupState::Stable,
                GroupState::Dead => GroupState::Empty,
                state => state,
            },
            members: u64::try_from(members).unwrap_or(u64::MAX),
            topics: self.topics_of_group(group).map(Rc::from).collect(),
        })
    }

    /// The members of a group, each with its partitions.
    #[must_use]
    pub fn group_members(&self, group: &[u8]) -> Vec<GroupMember> {
        let mut members = self.groups.members(group);
        if let Ok(text) = std::str::from_utf8(group) {
            members.extend(self.classic.members(text));
        }
        members
    }

    /// How far a group is in a partition.
    ///
    /// # Errors
    /// No such partition.
    pub fn group_progress(
        &self,
        group: &[u8],
        topic: &str,
        number: u32,
    ) -> Result<GroupProgress, ApiError> {
        let target = Target {
            topic: topic.as_bytes(),
            partition: Some(number),
        };
        let (key, partition) = self.find_partition(target)?;
        let place = Place {
            group,
            topic,
            partition,
        };
        let committed = self.groups.committed.get(place).map(|commit| commit.offset);
        let log = self.partitions.get(key).map(|partition| &partition.log);
        let (earliest, latest) =
            log.map_or((0, 0), |log| (log.log_start_offset(), log.high_watermark()));
        Ok(GroupProgress {
            committed,
            next: committed.unwrap_or(earliest).max(earliest),
            latest,
        })
    }
}
