//! Parts of error messages that more than one layer depends on.

/// Distinguishes an offline partition from other `STORAGE` errors.
pub(crate) const OFFLINE: &str = "the partition is offline until a restart";

/// Splits a message into the fact and its advice to send a verb of the line protocol, which other clients cannot follow. The advice may be empty.
#[cfg(feature = "broker")]
pub(crate) fn split_verb_advice(message: &str) -> (&str, &str) {
    const ADVICE: [&str; 10] = [
        "; ALTER ",
        "; CONSUME ",
        "; CREATE ",
        "; DESCRIBE ",
        "; FORGET ",
        "; QUEUE ",
        "; SEGMENTS ",
        "; TOPICS ",
        "; use TAIL ",
        ": PUT ",
    ];
    let start = ADVICE.iter().find_map(|advice| message.rfind(advice));
    let (fact, advice) = message.split_at(start.unwrap_or(message.len()));
    (fact, advice.trim_start_matches([';', ':', ' ']))
}
