//! What the system allows, beside what the flags do.

use crate::api::counted;
use crate::fs::is_out_of_descriptors;

use std::fs;

/// Memory mappings of a partition: the indexes of its last segment.
const MAPS_PER_PARTITION: u64 = 2;

/// What is left for everything else: sealed segments that are read, libraries.
const RESERVED: u64 = 512;

/// The largest number of memory mappings of a process.
const MAX_MAP_COUNT: &str = "/proc/sys/vm/max_map_count";

/// Says in the log where the system holds fewer partitions than `--max-partitions` allows.
pub(super) fn report(max_partitions: u32) {
    let maps = fs::read_to_string(MAX_MAP_COUNT).ok();
    let maps = maps.and_then(|text| text.trim().parse().ok());
    if let Some(line) = maps.and_then(|maps| shortage(max_partitions, maps)) {
        log::info!("{line}");
    }
}

/// Looks whether a client can be let in, now that the partitions are open: a broker that serves nobody is better not started.
///
/// # Errors
/// What to do about it.
pub(super) fn check_left(max_descriptors: u64) -> Result<(), String> {
    match fs::File::open("/") {
        Err(error) if is_out_of_descriptors(&error) => Err(format!(
            "the limit of open files is {max_descriptors}, which leaves none for clients: raise it (ulimit -n)"
        )),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn shortage(max_partitions: u32, max_maps: u64) -> Option<String> {
    let fit = max_maps.saturating_sub(RESERVED) / MAPS_PER_PARTITION;
    (fit < max_partitions.into()).then(|| {
        format!(
            "the limit of memory mappings (sysctl vm.max_map_count) is {max_maps}, enough for about {}; --max-partitions allows {max_partitions}",
            counted(fit, "partition")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_too_low_is_named_with_what_it_holds() {
        assert_eq!(shortage(20_000, 40_512), None);
        assert_eq!(
            shortage(20_000, 40_511).as_deref(),
            Some(
                "the limit of memory mappings (sysctl vm.max_map_count) is 40511, enough for about 19999 partitions; --max-partitions allows 20000"
            )
        );
        let few = shortage(20_000, 64).unwrap_or_default();
        assert!(few.contains("about 0 partitions"), "{few}");
    }
}
