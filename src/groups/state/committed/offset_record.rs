//! Committed offsets as records of `__consumer_offsets`, in words that a person can READ.
//!
//! The key is `<group> <topic>/<partition>`, as in a COMMIT line. In the group's name a space, a control character and `=` are written as
//! `=` and two hexadecimal digits. A null value forgets the offset; any other value is the next offset and, each where there is one:
//! - `lost=<offset>`: the offset that was committed before the log lost its end;
//! - `epoch=<number>`: the epoch of the partition's leader;
//! - `metadata=<text>`: the client's note, up to the end of the value.

use std::borrow::Cow;
use std::rc::Rc;

use crate::api::word::{escape, unescape};

/// The topic that holds them.
pub(in crate::groups) const TOPIC: &str = crate::auth::OFFSETS_TOPIC;

/// Its configs. Segments are small, so that compaction soon has one to work on and a start reads little.
pub(in crate::groups) const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("max.message.bytes", "1048588"),
    ("record.version", "2"),
    ("segment.bytes", "1048576"),
];

/// A partition for which a group commits offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place<'a> {
    pub(crate) group: &'a [u8],
    pub(crate) topic: &'a str,
    pub(crate) partition: u32,
}

impl<'a> Place<'a> {
    pub(crate) fn new(group: &'a [u8], topic: &'a str, partition: u32) -> Self {
        Self {
            group,
            topic,
            partition,
        }
    }
}

/// An owned [`Place`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetKey {
    pub(super) group: Rc<[u8]>,
    pub(super) topic: Rc<str>,
    pub(super) partition: u32,
}

impl OffsetKey {
    pub(in crate::groups) fn new(place: Place<'_>) -> Self {
        Self {
            group: place.group.into(),
            topic: place.topic.into(),
            partition: place.partition,
        }
    }

    pub(crate) fn place(&self) -> Place<'_> {
        Place::new(&self.group, &self.topic, self.partition)
    }
}

/// A committed offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Commit {
    /// The next offset to be read.
    pub(crate) offset: i64,
    /// Whether it was beyond the end of the log when it was committed, so that this is no sign of a loss. Written as a leading `+`.
    pub(crate) is_ahead: bool,
    /// The offset that was committed before the log lost its end, until a consumer is told.
    pub(crate) lost: Option<i64>,
    /// The epoch of the partition's leader, as the client gave it.
    pub(crate) leader_epoch: Option<i32>,
    /// The client's note; none instead of an empty one.
    pub(crate) metadata: Option<Box<str>>,
}

impl Commit {
    /// An offset alone.
    pub(crate) fn at(offset: i64) -> Self {
        Self {
            offset,
            ..Self::default()
        }
    }

    pub(in crate::groups) fn metadata_bytes(&self) -> usize {
        self.metadata.as_deref().map_or(0, str::len)
    }
}

/// The key of a partition's offset.
pub(in crate::groups) fn key(place: Place<'_>) -> Box<[u8]> {
    let mut key = escape(place.group).into_owned();
    key.extend_from_slice(format!(" {}/{}", place.topic, place.partition).as_bytes());
    key.into()
}

/// Group, topic and partition of a key; `None` for other bytes.
pub(in crate::groups) fn parse_key(key: &[u8]) -> Option<(Cow<'_, [u8]>, &str, u32)> {
    let space = key.iter().position(|&byte| byte == b' ')?;
    let (group, rest) = key.split_at_checked(space)?;
    let rest = std::str::from_utf8(rest.get(1..)?).ok()?;
    let (topic, partition) = rest.rsplit_once('/')?;
    Some((unescape(group)?, topic, partition.parse().ok()?))
}

/// The value of an offset.
pub(in crate::groups) fn value(commit: &Commit) -> String {
    let sign = if commit.is_ahead { "+" } else { "" };
    let metadata = commit.metadata.as_ref();
    let parts = [
        Some(format!("{sign}{}", commit.offset)),
        commit.lost.map(|lost| format!("lost={lost}")),
        commit.leader_epoch.map(|epoch| format!("epoch={epoch}")),
        metadata.map(|text| format!("metadata={text}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// The offset that a value commits; `None` for other bytes.
pub(in crate::groups) fn parse_value(value: &[u8]) -> Option<Commit> {
    let text = std::str::from_utf8(value).ok()?;
    let (offset, mut rest) = split_word(text);
    let mut commit = Commit::at(offset.parse().ok()?);
    commit.is_ahead = offset.starts_with('+');
    while let Some(words) = rest {
        if let Some(metadata) = words.strip_prefix("metadata=") {
            commit.metadata = Some(metadata.into());
            break;
        }
        let (word, more) = split_word(words);
        match word.split_once('=')? {
            ("lost", offset) => commit.lost = Some(offset.parse().ok()?),
            ("epoch", epoch) => commit.leader_epoch = Some(epoch.parse().ok()?),
            _ => return None,
        }
        rest = more;
    }
    Some(commit)
}

/// The text before the first space, and the text after it.
fn split_word(text: &str) -> (&str, Option<&str>) {
    text.split_once(' ')
        .map_or((text, None), |(word, rest)| (word, Some(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(group: &[u8]) -> Place<'_> {
        Place::new(group, "orders", 7)
    }

    #[test]
    fn keys_are_text_and_read_back() {
        for (group, written) in [
            (&b"bill\xffing/x"[..], &b"bill\xffing/x orders/7"[..]),
            (b"", b" orders/7"),
            (b"my group/a=b\n", b"my=20group/a=3Db=0A orders/7"),
            ("büro 1".as_bytes(), "büro=201 orders/7".as_bytes()),
        ] {
            let key = key(place(group));
            assert_eq!(&*key, written);
            assert_eq!(parse_key(&key), Some((Cow::Borrowed(group), "orders", 7)));
        }
        for wrong in [
            &b""[..],
            b"g",
            b"g orders",
            b"g orders/x",
            b"g o\xff/1",
            b"g orders/-1",
            b"g=2 orders/1",
            b"g=+2 orders/1",
            b"g= orders/1",
        ] {
            assert_eq!(parse_key(wrong), None);
        }
    }

    #[test]
    fn values_are_text_and_read_back() {
        let all = Commit {
            offset: 50,
            is_ahead: true,
            lost: Some(100),
            leader_epoch: Some(3),
            metadata: Some("from host=a  epoch=9\n".into()),
        };
        let lost = Commit {
            lost: Some(100),
            ..Commit::at(50)
        };
        for (commit, written) in [
            (Commit::at(42), "42"),
            (lost, "50 lost=100"),
            (all, "+50 lost=100 epoch=3 metadata=from host=a  epoch=9\n"),
        ] {
            assert_eq!(value(&commit), written);
            assert_eq!(parse_value(written.as_bytes()), Some(commit));
        }
        for wrong in [&b""[..], b"x", b"5 ", b"5 lost=", b"5 x", b"5 x=1", b"\xff"] {
            assert_eq!(parse_value(wrong), None);
        }
    }
}
