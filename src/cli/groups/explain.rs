//! `groups explain`: a headline, the facts as tables, and then the conclusion. The broker has escaped all text.

use std::time::Duration;

use serde_json::Value;

use crate::api::units::span;
use crate::cli::Failure;
use crate::cli::online::{print_out, warn_if_filtered};
use crate::client::{Admin, Error};

/// The headings and JSON keys of a table. A column without any value is omitted, unless its key is in [`ALWAYS_SHOWN`].
type Columns = &'static [(&'static str, &'static str)];

const ALWAYS_SHOWN: [&str; 1] = ["committed"];

const TOPICS: Columns = &[
    ("TOPIC", "topic"),
    ("PARTITIONS", "partitions"),
    ("ASSIGNED", "assigned"),
    ("RECORDS", "records"),
    ("", "remark"),
];
const PARTITIONS: Columns = &[
    ("PARTITION", "partition"),
    ("BEGAN AT", "began"),
    ("BEFORE THAT", "before"),
    ("FETCHED AT", "fetched"),
    ("LAST FETCH", "fetched_ago_ms"),
    ("COMMITTED", "committed"),
    ("END", "latest"),
    ("LAG", "lag"),
    ("UNMOVED", "stalled_ms"),
    ("MEMBER", "owner"),
];
const MEMBERS: Columns = &[
    ("MEMBER", "member"),
    ("HOST", "host"),
    ("INSTANCE", "instance"),
    ("STATE", "state"),
    ("REMOVED IN", "removed_in_ms"),
    ("PARTITIONS", "partitions"),
    ("HEARTBEAT", "heartbeat_ago_ms"),
    ("SESSION", "session_timeout_ms"),
    ("MAX POLL", "max_poll_interval_ms"),
    ("SUBSCRIPTION", "subscription"),
];
const DEPARTURES: Columns = &[
    ("FORMER MEMBER", "member"),
    ("LEFT", "left_ago_ms"),
    ("STAYED", "stayed_ms"),
    ("REASON", "reason"),
];

pub(super) fn run(admin: &mut Admin, group: &str, is_json: bool) -> Result<(), Failure> {
    let mut out = admin.diagnose(Some(group))?.concat();
    warn_if_filtered(admin, &["topics"])?;
    if !is_json {
        let diagnosis =
            serde_json::from_slice(&out).map_err(|error| Error::Protocol(error.to_string()))?;
        out = render(&diagnosis).into();
    }
    out.push(b'\n');
    print_out(&out)
}

fn render(diagnosis: &Value) -> String {
    let mut sections = vec![Vec::from_iter(cell(diagnosis, "summary"))];
    // Older brokers send no facts.
    if let Some(facts) = diagnosis.get("facts") {
        sections.extend([
            vec![overview(facts)],
            table(list(facts, "topics"), TOPICS),
            table(list(facts, "partitions"), PARTITIONS),
            table(list(facts, "members"), MEMBERS),
            table(list(facts, "departures"), DEPARTURES),
            lines(facts, "refusals", "Refused "),
            lines(facts, "notes", "Note: "),
        ]);
    }
    let mut conclusion = lines(diagnosis, "evidence", "");
    let step = ["advice", "command"]
        .into_iter()
        .filter_map(|key| cell(diagnosis, key));
    conclusion.extend(step.reduce(|advice, command| format!("{advice} {command}")));
    sections.push(conclusion);
    sections.retain(|lines| !lines.is_empty());
    sections.join(&String::new()).join("\n")
}

fn overview(facts: &Value) -> String {
    if facts.get("state").is_some_and(|state| state == "dead") {
        return "The group has no members and no committed offsets, so `groups list` does not show it.".to_owned();
    }
    let labelled = |object, key| Some(format!("{key} {}", cell(object, key)?));
    let isolation = list(facts, "partitions")
        .iter()
        .find_map(|row| labelled(row, "isolation"));
    let parts = ["type", "state", "assignor", "lag"]
        .into_iter()
        .filter_map(|key| labelled(facts, key));
    parts.chain(isolation).collect::<Vec<_>>().join(", ")
}

fn list<'v>(object: &'v Value, key: &str) -> &'v [Value] {
    object
        .get(key)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

fn lines(object: &Value, key: &str, prefix: &str) -> Vec<String> {
    let texts = list(object, key).iter().filter_map(Value::as_str);
    texts.map(|text| format!("{prefix}{text}")).collect()
}

fn cell(row: &Value, key: &str) -> Option<String> {
    let text = match row.get(key)? {
        Value::Null => return None,
        Value::String(text) => text.clone(),
        Value::Array(_) => lines(row, key, "").join(","),
        number if key == "partition" => format!("{}/{number}", cell(row, "topic")?),
        number if key.ends_with("_ms") => {
            let suffix = if key.ends_with("_ago_ms") { " ago" } else { "" };
            span(Duration::from_millis(number.as_u64()?)) + suffix
        }
        other => other.to_string(),
    };
    Some(text).filter(|text| !text.is_empty())
}

fn table(rows: &[Value], columns: Columns) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(); rows.len() + 1];
    for &(heading, key) in columns {
        let values: Vec<_> = rows.iter().map(|row| cell(row, key)).collect();
        if values.iter().all(Option::is_none) && !ALWAYS_SHOWN.contains(&key) {
            continue;
        }
        let cells =
            std::iter::once(heading).chain(values.iter().map(|it| it.as_deref().unwrap_or("-")));
        let width = cells
            .clone()
            .map(|text| text.chars().count())
            .max()
            .unwrap_or(0);
        for (line, text) in lines.iter_mut().zip(cells) {
            line.push_str(text);
            line.push_str(&" ".repeat(width + 2 - text.chars().count()));
        }
    }
    lines
        .iter()
        .map(|line| line.trim_end().to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::overview;

    #[test]
    fn a_group_that_nobody_has_joined_is_not_called_dead() {
        let text = |state| overview(&json!({"type": "simple", "state": state, "lag": 0}));
        assert!(text("dead").starts_with("The group has no members"));
        assert_eq!(text("empty"), "type simple, state empty, lag 0");
    }
}
