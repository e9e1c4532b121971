//! The container image: its defaults, and volumes from releases that ignored most of Kafka's variables.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::api::quoted;
use crate::broker::configs::{InForce, Overrides};
use crate::cli::Failure;
use crate::fs::disk::DiskFs;
use crate::storage::data_dir::{KAFKA_VARIABLES, PROPERTIES, TOPICS, create_with_parents};

use super::plan::{Origin, Plan, Rank};
use super::properties::variable;

/// Follows the ready line. Each Testcontainers module waits for another of Kafka's log messages.
pub(super) const BANNER: &str = "Transitioning from RECOVERY to RUNNING, as Kafka says it\n[KafkaServer id=0] started: Kafka Server started\n";

const VOLUME: &str = "/data";

/// Settings that can delete what their defaults keep.
const DELETING: &[&str] = &[
    "cleanup.policy",
    "delete.retention.ms",
    "offsets.retention.minutes",
    "retention.bytes",
    "retention.ms",
];

pub(super) fn set_defaults(plan: &mut Plan) {
    let image = Origin::new(Rank::Image, "image");
    plan.set("listen", ["0.0.0.0:9092"], &image);
    plan.set("data-dir", [VOLUME], &image);
    if let Some(directory) = variable("DATA_DIR") {
        plan.set(
            "data-dir",
            [directory],
            &Origin::new(Rank::Variable, "DATA_DIR"),
        );
    }
}

fn has_data(directory: &Path) -> bool {
    directory.join(PROPERTIES).exists()
}

/// False also for a directory that `secure` or `users` created before the first start.
fn may_have_records(directory: &Path) -> bool {
    has_data(directory)
        && !fs::read_dir(directory.join(TOPICS)).is_ok_and(|mut topics| topics.next().is_none())
}

/// An upgrade must not hide or delete records by a variable that had no effect before.
pub(super) fn protect_existing_data(plan: &mut Plan) {
    if plan.rank("data-dir") == Some(Rank::KafkaVariable)
        && plan.data_dir() != Path::new(VOLUME)
        && has_data(Path::new(VOLUME))
        && let Some((_, origin)) = plan.flags.remove("data-dir")
    {
        set_defaults(plan);
        plan.warnings.push(format!("{origin} is ignored because {VOLUME} holds data; to apply it, move the files and set DATA_DIR"));
    }
    let directory = plan.data_dir();
    if !may_have_records(&directory) || directory.join(KAFKA_VARIABLES).exists() {
        return;
    }
    let defaults = InForce {
        broker: &Overrides::default(),
        topic: None,
    };
    for (name, default, _) in defaults.describe_all() {
        if let Some((value, origin)) = plan.settings.get(name)
            && origin.rank == Rank::KafkaVariable
            && DELETING.contains(&name)
            && keeps_less(value, &default)
        {
            let variable = name.to_ascii_uppercase().replace('.', "_");
            plan.warnings.push(format!(
                "{origin} is ignored because it could delete records that an earlier release kept; to apply it, set MINI_BROKER_{variable}={value}"
            ));
            plan.settings.remove(name);
        }
    }
}

fn keeps_less(value: &str, default: &str) -> bool {
    // -1, for no limit, becomes the largest value.
    let limit = |text: &str| text.parse().ok().map(i64::cast_unsigned);
    limit(value)
        .zip(limit(default))
        .map_or(value != default, |(value, default)| value < default)
}

/// Gives a new directory its cluster id, and marks it as one to which all variables apply.
pub(super) fn prepare(directory: &Path) -> Result<(), Failure> {
    if may_have_records(directory) {
        return Ok(());
    }
    let create = |name: &str, text: &str| -> io::Result<()> {
        create_with_parents(&DiskFs, directory)
            .map_err(|error| io::Error::other(error.to_string()))?;
        let mut file = fs::File::create(directory.join(name))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    let failed = |error| {
        Failure::Failed(format!(
            "cannot write to {}: {error}; mount a volume that this user may write, or set DATA_DIR",
            directory.display()
        ))
    };
    create(KAFKA_VARIABLES, "").map_err(failed)?;
    let Some(id) = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"]
        .into_iter()
        .find_map(variable)
        .filter(|_| !has_data(directory))
    else {
        return Ok(());
    };
    let id = id.to_string_lossy();
    if !id
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    {
        return Err(Failure::Usage(format!(
            "CLUSTER_ID {}: only letters, digits, - and _ are allowed",
            quoted(id.as_bytes())
        )));
    }
    create(
        PROPERTIES,
        &format!("format=1\nbroker.id=0\ncluster.id={id}\n"),
    )
    .map_err(failed)
}
