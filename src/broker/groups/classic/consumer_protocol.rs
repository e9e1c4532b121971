//! The subscriptions and assignments that Kafka consumers exchange through a classic group. Every version starts with the same fields.

use crate::broker::groups::NAME_BYTES_MAX;

/// The protocol type of groups that use this encoding.
pub(in crate::broker) const CONSUMER: &str = "consumer";

/// Visits the partitions of an assignment, up to the first malformed field; `None` if there is one.
pub(super) fn for_each_assigned<'a>(
    assignment: &'a [u8],
    mut visit: impl FnMut(&'a str, u32),
) -> Option<()> {
    let mut rest = assignment.get(2..)?;
    for _ in 0..take_number(&mut rest)? {
        let topic = take_topic(&mut rest)?;
        for _ in 0..take_number(&mut rest)? {
            visit(topic, take_number(&mut rest)?);
        }
    }
    Some(())
}

/// The topics of a subscription; `None` if it is malformed.
pub(in crate::broker) fn subscribed(metadata: &[u8]) -> Option<Vec<&str>> {
    let mut rest = metadata.get(2..)?;
    (0..take_number(&mut rest)?)
        .map(|_| take_topic(&mut rest))
        .collect()
}

/// The subscription and the assignment of a member that reads these partitions of one topic.
pub(in crate::broker::groups) fn encode(topic: &str, partitions: &[u32]) -> (Vec<u8>, Vec<u8>) {
    const NO_USER_DATA: &[u8] = &[0xff; 4];
    let length = u16::try_from(topic.len()).unwrap_or(0).to_be_bytes();
    let start = [&[0, 0, 0, 0, 0, 1][..], &length, topic.as_bytes()].concat();
    let count = u32::try_from(partitions.len()).unwrap_or(0);
    let numbers: Vec<u8> = [count]
        .iter()
        .chain(partitions)
        .flat_map(|number| number.to_be_bytes())
        .collect();
    (
        [&start, NO_USER_DATA].concat(),
        [&start, &numbers, NO_USER_DATA].concat(),
    )
}

fn take_topic<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (length, after) = rest.split_first_chunk::<2>()?;
    let (name, after) = after.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
    *rest = after;
    std::str::from_utf8(name)
        .ok()
        .filter(|name| name.len() <= NAME_BYTES_MAX)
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
        let (subscription, assignment) = encode("t", &[3, 5]);
        assert_eq!(assignment, bytes);
        assert_eq!(subscribed(&subscription), Some(vec!["t"]));
        let mut seen = Vec::new();
        for_each_assigned(bytes, |topic, number| seen.push((topic, number)));
        assert_eq!(seen, [("t", 3), ("t", 5)]);
        assert_eq!(for_each_assigned(&bytes[..12], |_, _| ()), None);
    }
}
