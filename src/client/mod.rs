//! A program's side of the line protocol: a producer, a consumer and an administrator, over blocking sockets.
//!
//! Nothing here needs an async runtime. A [`Producer`] has two threads of its own; a [`Consumer`] and an [`Admin`] have none. docs/guides/rust.md is
//! the guide; [`crate::testing::Broker`] is a broker for a program's own tests.
//!
//! ```
//! use std::time::Duration;
//! use mini_broker::client::{Consumer, Message, OffsetSpec, Producer};
//!
//! let broker = mini_broker::testing::Broker::start();
//! let producer = Producer::connect(broker.addr())?;
//! let handle = producer.send(&Message::to("orders").key("anna").value("shoes"))?;
//! assert_eq!(handle.wait()?.offset, 0);
//!
//! let mut consumer = Consumer::connect(broker.addr())?;
//! consumer.assign_all("orders", OffsetSpec::Earliest)?;
//! let records = consumer.poll(Duration::from_secs(1))?;
//! assert_eq!(records.iter().next().and_then(|record| record.value), Some(&b"shoes"[..]));
//! # Ok::<(), mini_broker::client::Error>(())
//! ```

#![forbid(unsafe_code)]

mod admin;
mod consumer;
pub(crate) mod endpoint;
mod error;
#[cfg(all(feature = "cli", test))]
pub(crate) mod fuzz;
mod producer;
pub(crate) mod wire;
pub(crate) mod words;

#[doc(inline)]
pub use crate::api::{
    ConfigSource, ErrorCode, OffsetSpec, PartitionHealth, PartitionInfo, StartAt, TimeSpec,
    TopicInfo,
};
#[doc(inline)]
pub use crate::record::Isolation;
#[doc(inline)]
pub use crate::util::addr::{Address, Stream};
pub use admin::{Admin, Committed, Description, GroupInfo, PartitionOffsets, TopicConfig};
pub use consumer::{Consumer, Fetched, GroupOptions, Options as ConsumerOptions, Records, Reset};
pub use endpoint::Endpoint;
pub use error::{Error, Refusal};
pub use producer::{
    Delivery, Message, Options as ProducerOptions, Placed, Producer, Transaction,
    TransactionOptions,
};
#[cfg(feature = "cli")]
pub(crate) use {
    admin::OpenTransaction,
    admin::kept::JobReport,
    admin::plans::{Alteration, Plan, PlannedOffsets},
    consumer::queue::{QueueInfo, QueueRow},
    consumer::{DISTANT, Joining, Pool, READ_AHEAD_BYTES},
    producer::Interrupter,
};
