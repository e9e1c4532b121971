//! The result of a diagnosis.

use std::time::Duration;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    #[default]
    UpToDate,
    CatchingUp,
    FallingBehind,
    NoMembers,
    NotFetching,
    NotCommitting,
    RebalanceLoop,
    OpenTransaction,
    NotAuthorized,
    Throttled,
    PartitionOffline,
    RecordsDeleted,
    JobsFailing,
}

impl Cause {
    /// Its name, and the rest of a sentence that begins with the group.
    pub(crate) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::UpToDate => ("up_to_date", "is up to date"),
            Self::CatchingUp => ("catching_up", "is catching up"),
            Self::FallingBehind => ("falling_behind", "is falling behind"),
            Self::NoMembers => ("no_members", "has no consumer for the records that wait"),
            Self::NotFetching => ("not_fetching", "has stopped fetching"),
            Self::NotCommitting => ("not_committing", "gets records, but has not committed them"),
            Self::RebalanceLoop => ("rebalance_loop", "keeps rebalancing"),
            Self::OpenTransaction => ("open_transaction", "is blocked by an open transaction"),
            Self::NotAuthorized => ("not_authorized", "lacks a permission"),
            Self::Throttled => ("throttled", "is slowed down by a quota"),
            Self::PartitionOffline => ("partition_offline", "cannot read an offline partition"),
            Self::RecordsDeleted => ("records_deleted", "has missed records that were deleted"),
            Self::JobsFailing => ("jobs_failing", "has jobs that keep failing"),
        }
    }
}

/// Why a group is where it is. Names in its sentences are escaped for a terminal.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    pub(crate) cause: Cause,
    /// Whether somebody should act. A group that lost its last member a moment ago has no problem yet.
    pub(crate) is_problem: bool,
    /// Whether it leaves out topics that the user may not describe.
    pub(crate) is_partial: bool,
    pub(crate) evidence: Vec<String>,
    /// The next step, and the arguments of `mini-broker` for it.
    pub(crate) advice: Option<String>,
    pub(crate) command: Option<String>,
    /// The partition that shows the cause best, with the group's position.
    pub(crate) place: Option<(String, u32, i64)>,
    /// The offsets that open transactions hold back. They are not part of the lag.
    pub(crate) held: u64,
    pub(crate) transaction: Option<String>,
    /// Produced and consumed records per minute.
    pub(crate) rates: Option<(u64, u64)>,
    pub(crate) time_to_go: Option<Duration>,
}
