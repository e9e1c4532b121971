//! The values of the metadata records of classic groups.

use std::collections::BTreeSet;
use std::rc::Rc;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::broker) struct GroupRecord {
    pub(super) protocol_type: String,
    pub(super) protocol: String,
    pub(super) generation: i32,
    pub(super) leader: String,
    pub(super) members: usize,
    pub(super) stable: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct MemberRecord {
    pub(super) instance: Option<String>,
    pub(super) client: String,
    pub(super) host: String,
    pub(super) session_timeout_ms: u64,
    pub(super) rebalance_timeout_ms: u64,
    /// Names, each with its metadata in base64.
    pub(super) protocols: Vec<(String, String)>,
    /// In base64.
    pub(super) assignment: String,
    /// The generation of `assignment`, or 0 during a rebalance. Earlier releases did not store it.
    pub(super) generation: Option<i32>,
}

/// What was last written of a group.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) record: GroupRecord,
    pub(super) members: BTreeSet<Rc<str>>,
}
