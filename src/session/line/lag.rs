//! LAG.

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::line::extension::lag::write_list;

pub(super) fn list<F: Fs>(caller: &Caller<'_, F>, out: &mut Vec<u8>) {
    let groups: Vec<_> = caller.list_groups().collect();
    let lags = |group: &[u8]| {
        caller
            .topics_of_group(group)
            .map(|topic| caller.lag_in(group, topic))
            .collect()
    };
    write_list(&groups, lags, out);
}
