//! Which of many records, numbered from 1, are known to be stored: what a person needs to go on behind them.

use crate::api::counted;

use std::fmt::{self, Write as _};

/// Which records of a file are known to be stored, counted from 1.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) count: u64,
    /// Those whose fate is known.
    pub(super) decided: u64,
    /// First and last of each stretch, rising.
    ranges: Vec<(u64, u64)>,
}

impl Stored {
    /// Notes what became of so many records more.
    pub(super) fn note(&mut self, records: u64, are_stored: bool) {
        let first = self.decided + 1;
        self.decided += records;
        if !are_stored || records == 0 {
            return;
        }
        self.count += records;
        match self.ranges.last_mut() {
            Some((_, last)) if *last + 1 == first => *last = self.decided,
            Some(_) | None => self.ranges.push((first, self.decided)),
        }
    }

    /// Notes one that is no record, and so needs no second try either.
    pub(super) fn pass_over(&mut self) {
        self.note(1, true);
        self.count -= 1;
    }

    /// Those that are not stored: stretches with their ends, and where the last one begins, which has none.
    pub(super) fn missing(&self) -> (Vec<(u64, u64)>, u64) {
        let mut next = 1;
        let mut gaps = Vec::new();
        for (first, last) in &self.ranges {
            if *first > next {
                gaps.push((next, first - 1));
            }
            next = last + 1;
        }
        (gaps, next)
    }

    /// The command that prints the lines of a file that are not stored.
    pub(super) fn rest_of_lines(&self) -> String {
        let (gaps, rest) = self.missing();
        if gaps.is_empty() {
            return format!("tail -n +{rest}");
        }
        let mut script = String::new();
        for (first, last) in gaps {
            // Writing to a string does not fail.
            let _ = write!(script, "{first},{last}p;");
        }
        format!("sed -n '{script}{rest},$p'")
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.ranges.is_empty() {
            return f.write_str("no records");
        }
        write!(f, "{}, ", counted(self.count, "record"))?;
        for (at, (first, last)) in self.ranges.iter().enumerate() {
            let comma = if at > 0 { ", " } else { "" };
            if first == last {
                write!(f, "{comma}{first}")?;
            } else {
                write!(f, "{comma}{first} to {last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_is_what_was_not_stored() {
        let mut stored = Stored::default();
        assert_eq!(stored.rest_of_lines(), "tail -n +1");
        stored.note(4, true);
        stored.pass_over();
        assert_eq!(
            (stored.count, stored.rest_of_lines()),
            (4, "tail -n +6".into())
        );
        stored.note(1, false);
        stored.note(3, true);
        assert_eq!(stored.rest_of_lines(), "sed -n '6,6p;10,$p'");
        assert_eq!(stored.to_string(), "7 records, 1 to 5, 7 to 9");
    }
}
