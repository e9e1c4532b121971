//! The subscriptions and assignments that Kafka consumers exchange through a classic group. Every version starts with the same fields.

use crate::configs::GROUP_NAME_BYTES_MAX;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The protocol type of groups that use this encoding.
pub(crate) const CONSUMER: &str = "consumer";

/// A null byte array.
const NO_USER_DATA: [u8; 4] = [0xff; 4];

/// Partition numbers by topic name.
pub(in crate::groups::state) type Partitions = BTreeMap<Rc<str>, Vec<u32>>;

/// What a consumer sends with its join.
#[derive(Debug)]
pub(in crate::groups::state) struct Subscription<'a> {
    pub(in crate::groups::state) topics: Vec<&'a str>,
    /// The partitions that a cooperative consumer keeps reading during the rebalance.
    pub(in crate::groups::state) owned: Partitions,
}

impl<'a> Subscription<'a> {
    /// `None` if it is malformed.
    pub(in crate::groups::state) fn decode(metadata: &'a [u8]) -> Option<Self> {
        let (version, mut rest) = metadata.split_first_chunk::<2>()?;
        let topics = take_topics(&mut rest)?;
        take_user_data(&mut rest)?;
        // Some clients write version 1 with the fields of version 0.
        let owned = if *version == [0, 0] || rest.is_empty() {
            Partitions::new()
        } else {
            take_partitions(&mut rest)?
        };
        Some(Self { topics, owned })
    }
}

/// Visits the partitions of an assignment, up to the first malformed field; `None` if there is one.
pub(super) fn for_each_assigned<'a>(
    assignment: &'a [u8],
    visit: impl FnMut(&'a str, u32),
) -> Option<()> {
    visit_partitions(&mut assignment.get(2..)?, visit)
}

/// `None` if the assignment is malformed, or has user data that only its assignor can produce.
pub(super) fn decode_assignment(assignment: &[u8]) -> Option<Partitions> {
    if assignment.is_empty() {
        return Some(Partitions::new());
    }
    let mut rest = assignment.get(2..)?;
    let partitions = take_partitions(&mut rest)?;
    take_user_data(&mut rest)?.is_empty().then_some(partitions)
}

/// The topics of a subscription; `None` if it is malformed.
pub(crate) fn subscribed(metadata: &[u8]) -> Option<Vec<&str>> {
    take_topics(&mut metadata.get(2..)?)
}

/// The subscription of a member that reads one topic.
pub(in crate::groups::state) fn encode_subscription(topic: &str) -> Vec<u8> {
    let mut bytes = vec![0, 0];
    put_count(&mut bytes, 1);
    put_topic(&mut bytes, topic);
    bytes.extend(NO_USER_DATA);
    bytes
}

/// An assignment in version 0, which every client reads.
pub(in crate::groups::state) fn encode_assignment(partitions: &Partitions) -> Vec<u8> {
    let mut bytes = vec![0, 0];
    put_count(&mut bytes, partitions.len());
    for (topic, numbers) in partitions {
        put_topic(&mut bytes, topic);
        put_count(&mut bytes, numbers.len());
        bytes.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
    }
    bytes.extend(NO_USER_DATA);
    bytes
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend(u32::try_from(count).unwrap_or(0).to_be_bytes());
}

fn put_topic(bytes: &mut Vec<u8>, topic: &str) {
    bytes.extend(u16::try_from(topic.len()).unwrap_or(0).to_be_bytes());
    bytes.extend(topic.as_bytes());
}

fn visit_partitions<'a>(rest: &mut &'a [u8], mut visit: impl FnMut(&'a str, u32)) -> Option<()> {
    for _ in 0..take_number(rest)? {
        let topic = take_topic(rest)?;
        for _ in 0..take_number(rest)? {
            visit(topic, take_number(rest)?);
        }
    }
    Some(())
}

fn take_partitions(rest: &mut &[u8]) -> Option<Partitions> {
    let mut partitions = Partitions::new();
    visit_partitions(rest, |topic, number| {
        partitions.entry(topic.into()).or_default().push(number);
    })?;
    Some(partitions)
}

fn take_user_data<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    // A negative length means null.
    let length = usize::try_from(take_number(rest)?.cast_signed()).unwrap_or(0);
    rest.split_off(..length)
}

fn take_topics<'a>(rest: &mut &'a [u8]) -> Option<Vec<&'a str>> {
    (0..take_number(rest)?).map(|_| take_topic(rest)).collect()
}

fn take_topic<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (length, after) = rest.split_first_chunk::<2>()?;
    let (name, after) = after.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
    *rest = after;
    std::str::from_utf8(name)
        .ok()
        .filter(|name| name.len() <= GROUP_NAME_BYTES_MAX)
}

fn take_number(rest: &mut &[u8]) -> Option<u32> {
    let (number, after) = rest.split_first_chunk::<4>()?;
    *rest = after;
    Some(u32::from_be_bytes(*number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_have_kafkas_encoding() {
        let bytes = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\x03\0\0\0\x05\xff\xff\xff\xff";
        let subscription = encode_subscription("t");
        let assignment = encode_assignment(&Partitions::from([("t".into(), vec![3, 5])]));
        assert_eq!(assignment, bytes);
        assert_eq!(subscribed(&subscription), Some(vec!["t"]));
        let mut seen = Vec::new();
        for_each_assigned(bytes, |topic, number| seen.push((topic, number)));
        assert_eq!(seen, [("t", 3), ("t", 5)]);
        assert_eq!(for_each_assigned(&bytes[..12], |_, _| ()), None);
    }
}
