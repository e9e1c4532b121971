//! Warnings that a copy has other offsets than its source. The mirror translates the offsets of
//! groups, but not those that a reader such as Flink or Spark stores elsewhere.

use super::Session;
use super::topics::TopicPlan;
use crate::kafka_client::{Bound, Partition, Result};

const ADVICE: &str = "readers that store offsets outside a consumer group, such as Flink or Spark, \
    would skip records: let them read the source to its end, then start them at the target's end \
    offsets, which --finish lists";

impl Session<'_> {
    /// Names the partitions that start above 0. Gaps show only once the records are read.
    pub(super) fn predict_renumbering(&mut self, plans: &[TopicPlan]) -> Result<()> {
        let partitions: Vec<_> = plans
            .iter()
            .flat_map(|plan| (0..plan.partitions).map(|index| Partition::new(&plan.source, index)))
            .filter(|partition| self.source.leader(partition).is_ok())
            .collect();
        let starts = self.source.offsets(&partitions, Bound::Start)?;
        let shifted = partitions
            .iter()
            .zip(starts)
            .filter(|(_, start)| *start > 0);
        let lines = shifted.map(|(partition, start)| {
            format!("offsets may differ: {partition} starts at {start}, and a new copy at 0")
        });
        self.warn_of_renumbering(lines.collect());
        Ok(())
    }

    /// Names the copied partitions whose offsets differ, with both ends.
    pub(super) fn report_renumbering(&mut self) {
        let shifted = self.cursors.iter().filter(|(_, cursor)| {
            cursor.position != cursor.target_end
                && !self.state.stopped.contains_key(&cursor.plan.target)
        });
        let lines = shifted.map(|(source, cursor)| {
            format!(
                "offsets differ: {source} ends at {} on the source, and {} at {} on the target",
                cursor.position, cursor.target, cursor.target_end
            )
        });
        self.warn_of_renumbering(lines.collect());
    }

    fn warn_of_renumbering(&mut self, lines: Vec<String>) {
        let advice = (!lines.is_empty()).then(|| ADVICE.to_owned());
        for line in lines.into_iter().chain(advice) {
            self.state.warn_once(line);
        }
    }
}
