//! `/api/transactions`: the open transactions, oldest first.

use super::fault::{Fault, end_listing};
use super::parameters;
use crate::api::{ResourceType, TxnDescription};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;

/// Transactions in a response, and partitions listed for each.
const LISTED_MAX: usize = 1000;
const PARTITIONS_MAX: usize = 100;

pub(super) fn list<F: Fs>(query: Query<'_>, caller: &Caller<'_, F>) -> Result<Vec<u8>, Fault> {
    let [] = parameters::named(query, [])?;
    let mut open: Vec<_> = caller.open_transactions().collect();
    open.sort_by_key(|txn| txn.started_ms);
    let mut out = Vec::new();
    json::object(&mut out, |object| {
        object
            .number("count", open.len())
            .value("transactions", |out| {
                json::list(open.iter().take(LISTED_MAX), out, |txn, out| {
                    write(txn, caller.now().wall_ms, out);
                });
            });
    });
    out.pop();
    let kinds = [ResourceType::TransactionalId, ResourceType::Topic];
    end_listing(&kinds, caller, &mut out);
    Ok(out)
}

fn write(txn: &TxnDescription, now_ms: i64, out: &mut Vec<u8>) {
    json::object(out, |object| {
        object
            .text("id", &txn.id)
            .text("state", txn.state)
            .number("age_ms", txn.age_ms(now_ms))
            .number("timeout_ms", txn.timeout_ms)
            .number("partition_count", txn.partitions.len());
        object.value("partitions", |out| {
            json::list(
                txn.partitions.iter().take(PARTITIONS_MAX),
                out,
                |(topic, number), out| json::string(&format!("{topic}/{number}"), out),
            );
        });
    });
}
