//! Parts of error messages that more than one layer depends on.

/// Distinguishes an offline partition from other `STORAGE` errors.
pub(crate) const OFFLINE: &str = "the partition is offline until a restart";

/// Begins the `NOT_ASSIGNED` error of an ACK, after which the CONSUME continues.
pub(crate) const OF_PARTITION: &str = "partition ";

/// Begins the only `INVALID_CONFIG` error that is safe to log, because it quotes no value.
pub(crate) const UNKNOWN_SETTING: &str = "unknown setting";

#[cfg(test)]
mod tests {
    #[test]
    fn the_words_that_released_clients_search_for_are_unchanged() {
        assert_eq!(super::OFFLINE, "the partition is offline until a restart");
        assert_eq!(super::OF_PARTITION, "partition ");
    }
}
