//! `mini-broker queues list`, `describe` and `alter`.

use crate::api::quoted;
use crate::client::QueueRow;

use super::failure::Failure;
use super::online::{self, Cell, Connect, Rows};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Action {
    /// Print a line for each queue: name, workers, and its ready, locked, delayed and failed records
    List {
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Print the settings of a queue (name, value, source) and its partitions (topic, number, ready, locked, delayed, failed)
    Describe {
        /// Name of the queue
        #[arg(value_parser = online::group)]
        queue: String,
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Change settings of a queue, also before its first worker starts
    Alter {
        /// Name of the queue
        #[arg(value_parser = online::group)]
        queue: String,
        /// A setting of the queue; the value `default` restores the broker's value; repeat for more
        #[arg(long, required = true, value_name = "NAME=VALUE", value_parser = online::config)]
        config: Vec<(String, String)>,
        #[command(flatten)]
        connect: Connect,
    },
}

impl Action {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List { json, connect } => list(connect, *json),
            Self::Describe {
                queue,
                json,
                connect,
            } => describe(connect, queue, *json),
            Self::Alter {
                queue,
                config,
                connect,
            } => Ok(connect
                .admin()?
                .alter_queue(queue, &online::borrowed(config))?),
        }
    }
}

fn list(connect: &Connect, is_json: bool) -> Result<(), Failure> {
    let (mut admin, mut rows) = (connect.admin()?, Rows::new(is_json));
    for ((name, workers, _), kind, ..) in admin.group_lags()? {
        if kind == "share" {
            let info = admin.queue(&String::from_utf8_lossy(&name), "")?;
            let own = [("queue", Cell::Bytes(&name)), ("workers", workers.into())];
            rows.row(&[&own[..], &counts(&info.partitions)].concat());
        }
    }
    rows.print()
}

fn describe(connect: &Connect, queue: &str, is_json: bool) -> Result<(), Failure> {
    let info = connect.admin()?.queue(queue, "")?;
    if info.partitions.is_empty() && info.configs.iter().all(|[.., source]| source != "queue") {
        return Err(Failure::Failed(format!(
            "there is no queue '{}'; `mini-broker queues list` shows all",
            quoted(queue.as_bytes())
        )));
    }
    let mut rows = Rows::new(is_json);
    for config in &info.configs {
        let [name, value, source] = config.each_ref().map(|text| Cell::from(text.as_str()));
        let cells = [("config", name), ("value", value), ("source", source)];
        rows.kinds_row("config", &cells);
    }
    for row in &info.partitions {
        let own = [
            ("topic", row.topic.as_str().into()),
            ("partition", row.partition.into()),
        ];
        let cells = [&own[..], &counts(std::slice::from_ref(row))].concat();
        rows.kinds_row("partition", &cells);
    }
    rows.print()
}

fn counts<'a>(partitions: &[QueueRow]) -> [(&'static str, Cell<'a>); 4] {
    let sum = |count: fn(&QueueRow) -> u64| partitions.iter().map(count).sum::<u64>().into();
    [
        ("ready", sum(|row| row.ready)),
        ("locked", sum(|row| row.locked)),
        ("delayed", sum(|row| row.delayed)),
        ("failed", sum(|row| row.failed)),
    ]
}
