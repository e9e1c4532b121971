//! Orders text that contains numbers, such as `30s`, `$9.50` and `1.10.2`.

use std::cmp::Ordering;

use crate::api::units::{DURATIONS, SIZES};

use super::decimal::Decimal;
use super::instant::have_same_shape;

/// Compares two amounts with the same unit, or two versions.
pub(super) fn compare(value: &str, bound: &str) -> Option<Ordering> {
    if let Some((own, own_unit)) = amount(bound) {
        let (number, unit) = amount(value)?;
        return (unit == own_unit).then(|| number.compare(&own));
    }
    let own = version(bound)?;
    Some(version(value)?.cmp(&own))
}

/// A number, with the currency before it and the unit after it.
fn amount(text: &str) -> Option<(Decimal, [&str; 2])> {
    let rest = text.trim_start_matches(['$', '€', '£', '¥']);
    let number = rest.trim_end_matches(|c: char| !c.is_ascii_digit());
    let unit = [text.strip_suffix(rest)?, rest.strip_prefix(number)?.trim()];
    // 1e5f is an id in hex.
    let number = Decimal::parse_quantity(number).filter(|_| !number.contains(['e', 'E']))?;
    Some((number, unit))
}

fn version(text: &str) -> Option<Vec<u64>> {
    let parts = text.strip_prefix('v').unwrap_or(text).split('.');
    parts.map(|part| part.parse().ok()).collect()
}

pub(super) fn is_duration_or_size(text: &str) -> bool {
    let text = text.replace(['.', ' '], "");
    DURATIONS.parse(&text).is_some() || SIZES.parse(&text).is_some()
}

/// Whether their alphabetical order depends on numbers that do not line up, as in `A9` and `A10`.
pub(super) fn are_misaligned(value: &str, bound: &str) -> bool {
    let Some((prefix, _)) = bound.split_once(|c: char| c.is_ascii_digit()) else {
        return false;
    };
    let [value, bound, prefix] = [value, bound, prefix].map(str::to_ascii_lowercase);
    value.starts_with(&prefix) && !have_same_shape(&value, &bound)
}
