//! Every operation that changes something logs who did it, unless it is listed here.

use super::{assert_none, functions, sources};

/// How an operation gets the broker for a change.
const AUTHORIZATIONS: &[&str] = &[
    ".authorize_change(",
    ".authorize_request(",
    ".authorize_append(",
    ".authorize_commit(",
    ".authorize_txn(",
    ".authorize(Alter",
    ".authorize(Delete",
];

/// What producers and consumers do all day.
const ORDINARY: &str = "append_many append_sequenced append_encoded create_for_append create_automatically \
    acknowledge_receipts share_acknowledge add_txn_partition add_txn_group check_txn_commit \
    stage_offset end_txn append_in_transaction commit_in_transaction";

/// Steps of a change that another function logs.
const STEPS: &str = "sync_before_trim checkpoint_trims delete_offset delete_group change_policy \
    prepare_losses";

#[test]
fn every_administrative_operation_logs_its_author() {
    let mut exempt: Vec<_> = ORDINARY.split(' ').chain(STEPS.split(' ')).collect();
    let mut found = Vec::new();
    for source in sources("src/broker/caller", ".rs") {
        for (name, first, length) in functions(&source) {
            let lines = source.code().skip(first - 1).take(length);
            let code: String = lines.map(|(_, line)| line.trim()).collect();
            let changes = AUTHORIZATIONS.iter().any(|call| code.contains(call));
            let logs = code.contains(".audit") || code.contains(".finish_audit(");
            if !changes || logs || name.starts_with("authorize_") {
                continue;
            }
            if !exempt.contains(&name.as_str()) {
                found.push(format!("{}:{first}: {name}", source.path));
            }
            exempt.retain(|it| *it != name);
        }
    }
    assert_none("changes that do not call `audit`", &found);
    assert!(exempt.is_empty(), "needless exemptions: {exempt:?}");
}
