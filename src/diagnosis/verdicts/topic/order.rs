//! How records are spread over the partitions, and what that means for their order and for the load of consumers.

use super::case::{Case, ranges};
use super::finding::Finding;
use super::finding::Section::Order;
use crate::api::counted;
use crate::diagnosis::cause::Cause;
use crate::diagnosis::facts::sample::{Key, Sample};
use crate::diagnosis::rank::Ranked;
use crate::util::partitioner::Partitioner;

/// Fewer records show no distribution.
pub(in crate::diagnosis) const SKEW_RECORDS_MIN: u64 = 20;
/// With fewer records, a sticky partitioner has not had the time to spread them.
const EXTREME_SKEW_RECORDS_MIN: u64 = 200;
/// Fewer keys could match a partitioner by chance.
const MATCHED_KEYS_MIN: usize = 8;
/// The limits of the search for the partitioners that placed the keys.
const MATCHED_KEYS_MAX: usize = 100;
const EARLIER_PARTITIONS_MAX: u32 = 1024;
/// Hashing alone rarely gives so many times an even share.
const OUTSIZED_FACTOR: u128 = 2;
/// Among two shares, one is outsized long before it is twice an even one.
const OUTSIZED_PERCENT: u128 = 75;
/// With fewer records or keys for each partition, chance alone leaves some empty.
const SPREAD_PER_PARTITION: usize = 3;
/// With this fraction of the records in one partition, one member does nearly all the work.
const EXTREME_SKEW: (u64, u64) = (4, 5);

pub(in crate::diagnosis) const HOT_KEY_ADVICE: &str = "More consumers or partitions do not help, because one key goes to one partition, and so to one member of a group. Choose a key with more values, add a suffix to this key if its order does not matter, or make its processing faster.";
const PARTITIONER_ADVICE: &str = "Use one partitioner that hashes the key in all producers; a change moves keys, so let consumers catch up first. In librdkafka, partitioner=murmur2_random matches Java.";
const GROWTH_ADVICE: &str =
    "Existing records do not move. Let consumers finish the older records first.";

pub(super) fn findings(case: &Case<'_>) -> Vec<Finding> {
    let mut found = if case.topic.partition_count() == 1 {
        let text = "The topic has one partition, so records are delivered in the order of their arrival, and only one member of a consumer group gets any.";
        vec![Some(Order.fact(Cause::OnePartition, text.to_owned()))]
    } else {
        vec![
            keyless(case),
            split_keys(case)
                .or_else(|| changed_partitioner(case))
                .or_else(|| stable_keys(case)),
            grown(case),
            hot_key(case),
            skew(case),
        ]
    };
    found.extend([backwards(case), several_writers(case)]);
    found.into_iter().flatten().collect()
}

fn keyless(case: &Case<'_>) -> Option<Finding> {
    (case.sample.keyless > 0).then(|| {
        let text = format!(
            "There is no key in {}. Such records can go to any of the {}, and order holds only within a partition, so consumers can get them out of order.",
            case.of_sample(case.sample.keyless),
            counted(case.topic.partition_count(), "partition")
        );
        let used = case.scan.rows.iter().filter(|row| row.records > 0).count();
        Order
            .fact(Cause::RecordsWithoutKeys, text)
            .advise("Give records that must stay in order the same key.")
            .brief_if(used > 1 && case.is_read(), &format!("spreads records without keys over {}, so consumers get them in no fixed order", counted(used, "partition")),
            )
    })
}

/// As [`matches_places`], for enough keys to rule out chance.
fn is_placed_by(keys: &[&Key], rules: &[(Partitioner, u32)]) -> bool {
    keys.len() >= MATCHED_KEYS_MIN && matches_places(keys, rules)
}

/// Whether these partitioners, each with a number of partitions, account for all places of the keys.
fn matches_places(keys: &[&Key], rules: &[(Partitioner, u32)]) -> bool {
    let fits = |key: &Key, number: u32| {
        rules
            .iter()
            .any(|&(partitioner, count)| key.hashes.partition(partitioner, count) == number)
    };
    let mut compared = keys.iter().take(MATCHED_KEYS_MAX);
    compared.all(|key| key.partitions.iter().all(|&number| fits(key, number)))
}

fn split_keys(case: &Case<'_>) -> Option<Finding> {
    let keys = &case.sample.keys;
    let split: Vec<&Key> = keys.iter().filter(|key| key.partitions.len() > 1).collect();
    let example = split.first()?;
    let recorded_before = case.topic.usage.grown.map(|it| it.partitions_before);
    let (is_mistake, reason, advice) =
        split_reason(&split, case.topic.partition_count(), recorded_before);
    let text = format!(
        "Records of the same key lie in several partitions, so they can be consumed out of order: {} of {}, such as {} in partitions {}. That is because {reason}.",
        split.len(),
        counted(keys.len(), "sampled key"),
        example.text,
        ranges(&example.partitions)
    );
    Some(
        Order
            .warning(Cause::KeysInSeveralPartitions, text)
            .advise(advice)
            .brief(&format!("has keys in several partitions, because {reason}"))
            .notice_unless(is_mistake),
    )
}

/// Whether it is a mistake, the reason, and the advice. Only two partitioners are never intended.
/// The reason continues a sentence after "because".
/// `recorded_before` is the number of partitions before the last addition, if the broker saw one.
fn split_reason(
    keys: &[&Key],
    count: u32,
    recorded_before: Option<u32>,
) -> (bool, String, &'static str) {
    let pairs = Partitioner::ALL
        .into_iter()
        .flat_map(|one| Partitioner::ALL.map(|other| (one, other)));
    let fitting = |before| {
        pairs
            .clone()
            .find(|&(one, other)| is_placed_by(keys, &[(one, count), (other, before)]))
    };
    // A known addition is no guess, so a few keys are enough.
    if let Some(before) = recorded_before
        && Partitioner::ALL
            .into_iter()
            .any(|it| matches_places(keys, &[(it, count), (it, before)]))
    {
        let reason = format!("partitions were added, from {before} to {count}");
        return (false, reason, GROWTH_ADVICE);
    }
    // Only the places are known, and a copy leaves the same ones as an addition before a restart.
    let mut counts = std::iter::once(count).chain(1..count.min(EARLIER_PARTITIONS_MAX));
    if let Some((before, (one, other))) = counts.find_map(|it| Some((it, fitting(it)?))) {
        if one != other && before > 1 {
            let (one, other) = (one.name(), other.name());
            let reason =
                format!("they were placed by two different partitioners: {one} and {other}");
            return (true, reason, PARTITIONER_ADVICE);
        }
        let reason = format!(
            "some were placed for {} instead of {count}: by a copy that kept its source's partitions, by a producer, or before the topic grew",
            counted(before, "partition")
        );
        return (false, reason, GROWTH_ADVICE);
    }
    let reason = "producers or a copy use different partitioners, or one ignores the key, as round-robin does, or sets the partition itself";
    (false, reason.to_owned(), PARTITIONER_ADVICE)
}

fn partitioner_of(case: &Case<'_>, sample: &Sample) -> Option<Partitioner> {
    let step = sample.keys.len() / MATCHED_KEYS_MAX + 1;
    let keys: Vec<&Key> = sample.keys.iter().step_by(step).collect();
    Partitioner::ALL
        .into_iter()
        .find(|&it| is_placed_by(&keys, &[(it, case.topic.partition_count())]))
}

/// In a large topic, the sample may hold only the records of the later producer.
fn changed_partitioner(case: &Case<'_>) -> Option<Finding> {
    let now = partitioner_of(case, case.sample)?;
    let earlier = partitioner_of(case, &case.scan.oldest_records).filter(|it| *it != now)?;
    let text = format!(
        "The oldest keys were placed by {}, and the newest by {}.",
        earlier.name(),
        now.name()
    );
    Some(Order.warning(Cause::PartitionerChanged, text).advise(PARTITIONER_ADVICE)
        .brief("was written with two partitioners, so a key's records can be consumed out of order"))
}

fn stable_keys(case: &Case<'_>) -> Option<Finding> {
    case.sample.keys.first()?;
    let partitioner =
        partitioner_of(case, case.sample).map(|it| format!(", as placed by {}", it.name()));
    let text = format!(
        "The sample has {}, each in one partition{}. A key's records are delivered in the order of their arrival, which may differ from the order in which they were sent. There is no order across partitions.",
        counted(case.sample.keys.len(), "key"),
        partitioner.unwrap_or_default()
    );
    Some(Order.fact(Cause::OrderByKey, text))
}

fn grown(case: &Case<'_>) -> Option<Finding> {
    let growth = case.topic.usage.grown?;
    let (at, before) = (growth.at, growth.partitions_before);
    let text = format!(
        "Partitions were added {}, from {before} to {}. That sends many keys to another partition than their older records. Clients use the new partitions only after they refresh their metadata (metadata.max.age.ms).",
        case.ago(at),
        case.topic.partition_count()
    );
    let sample = case.sample;
    // Keys that the sample has in several partitions are a finding of their own.
    let may_have_moved = !sample.keys.is_empty() && sample.placements == sample.keys.len() as u64;
    let has_moved = case.scan.is_partial
        && case
            .scan
            .rows
            .iter()
            .any(|row| row.partition >= before && row.records > 0);

    Some(
        Order
            .fact(Cause::PartitionsAdded, text)
            .advise(GROWTH_ADVICE)
            .brief_if(
                may_have_moved && case.is_fresh(at),
                "got more partitions, so a key's new records can overtake its older ones",
            )
            .note_unless(has_moved),
    )
}

/// Whether a part is at least twice an even share, or three quarters of all.
fn is_outsized(part: u64, total: u64, shares: u64) -> bool {
    let (part, total) = (u128::from(part), u128::from(total));
    part >= u128::from(SKEW_RECORDS_MIN)
        && (part * u128::from(shares) >= OUTSIZED_FACTOR * total
            || 100 * part >= OUTSIZED_PERCENT * total)
}

fn hot_key(case: &Case<'_>) -> Option<Finding> {
    let (sample, key) = (case.sample, case.sample.most_frequent_key()?);
    let &[partition] = key.partitions.as_slice() else {
        return None;
    };
    // It must stand out among the keys, and fill a partition by itself.
    let is_hot = is_outsized(key.records, sample.records, sample.keys.len() as u64)
        && key.records * u64::from(case.topic.partition_count()) > sample.records;
    is_hot.then(|| {
        let text = format!(
            "{} is a hot key: it has {}, all in partition {partition}.{}",
            key.text,
            case.of_sample(key.records),
            if key.text == "\"\"" {
                " An empty key is hashed like any other; only a null key is spread."
            } else {
                ""
            }
        );

        Order
            .warning(Cause::HotKey, text)
            .advise(HOT_KEY_ADVICE)
            .brief_if(
                case.has_shared_group(),
                "has a hot key, which only one member of a group can process",
            )
            .note_unless(2 * key.records > sample.records)
    })
}

fn skew(case: &Case<'_>) -> Option<Finding> {
    let (rows, sample, total) = (&case.scan.rows, case.sample, case.records());
    let largest = rows.iter().max_by_key(|row| row.records)?;
    let empty = rows.iter().filter(|row| row.records == 0).count();
    let has_gaps = empty > 0 && total >= (SPREAD_PER_PARTITION * rows.len()) as u64;
    if !has_gaps && !is_outsized(largest.records, total, rows.len() as u64) {
        return None;
    }
    let reason = if sample.records == 0 || case.topic.usage.grown.is_some() {
        String::new()
    } else if sample.keyless * 2 > sample.records {
        " Without keys, the sticky partitioner stays with one partition for a whole batch or burst (batch.size, sticky.partitioning.linger.ms). If the skew lasts, the producer sets the partition itself.".to_owned()
    } else if sample.keys.len() < MATCHED_KEYS_MIN.max(SPREAD_PER_PARTITION * rows.len()) {
        format!(
            " The sample has only {}: too few to hash evenly, since keys can share a partition.",
            counted(sample.keys.len(), "distinct key")
        )
    } else if partitioner_of(case, case.sample).is_none() {
        " The keys' places match no common partitioner: a producer sets the partition itself or has a custom partitioner, or they were placed for another number of partitions.".to_owned()
    } else {
        " Its keys have more records than the others.".to_owned()
    };
    let idle =
        (empty > 0).then(|| format!(", and there are none in {}", counted(empty, "partition")));
    let text = format!(
        "The partitions are uneven, and so is the work of their consumers: partition {} has {} of {}{}.{reason}",
        largest.partition,
        largest.records,
        counted(total, "record"),
        idle.unwrap_or_default()
    );
    let is_extreme = total >= EXTREME_SKEW_RECORDS_MIN
        && (2 * empty >= rows.len() || largest.records / EXTREME_SKEW.0 >= total / EXTREME_SKEW.1);
    let is_ranked = case.has_shared_group() && !reason.is_empty() && hot_key(case).is_none();
    let words = format!("has uneven partitions, which can leave members idle.{reason}");
    Some(
        Order
            .fact(Cause::UnevenPartitions, text)
            .advise("Use a key with many values, and let the partitioner choose the partition.")
            .brief_if(is_ranked, &words)
            .note_unless(is_extreme),
    )
}

fn backwards(case: &Case<'_>) -> Option<Finding> {
    let (count, place) = case.sample.backwards?;
    let text = format!(
        "Timestamps go backwards within a partition at {}, first at {}. Records are delivered in the order of their arrival, not by timestamp. Several producers or threads write at once, or the application sets the timestamps.",
        case.of_sample(count),
        case.place(place)
    );
    let is_one_sequence = case.topic.partition_count() == 1 && case.sample.keys.is_empty();
    // Devices that report late look the same as producers that overtake each other.
    let may_matter = case.sample.has_key_inversion || is_one_sequence;
    let advice = "If the timestamps are the times of sending, send each key from one producer \
                  and thread, with enable.idempotence=true.";
    let words = "stores records with older timestamps after newer ones";
    let finding = Order.fact(Cause::TimestampsOutOfOrder, text).at(place);
    Some(finding.advise(advice).brief_if(may_matter, words))
}

fn several_writers(case: &Case<'_>) -> Option<Finding> {
    let writers = case.recent(&case.writers);
    let connections: u64 = writers.iter().map(|it| it.connections.get()).sum();
    (connections > 1).then(|| {
        let text = format!(
            "Records came over {}. The records of several producers interleave as they arrive, even with the same key.",
            counted(connections, "connection")
        );
        Order.fact(Cause::SeveralProducers, text)
    })
}
