//! Whether the state of the groups in memory can be trusted.

use crate::api::{HeartbeatFault, RequestError};
use crate::groups::queries::GroupQueries;
use crate::groups::state::committed::offset_record::TOPIC;

impl GroupQueries<'_> {
    /// Fails with `STORAGE` while the committed offsets are unknown. A group that is taken for a
    /// new one misses records, or gets them again.
    pub(crate) fn check_commits(self) -> Result<(), RequestError> {
        if self.groups.is_unloaded {
            self.store.check_state(TOPIC)?;
            self.store.logs().check_state_logs()?;
        }
        Ok(())
    }

    /// As [`Self::check_commits`], with the code on which group members retry.
    pub(crate) fn check_members(self) -> Result<(), RequestError> {
        self.check_commits()
            .map_err(|error| RequestError::new(HeartbeatFault::Unavailable, error.message))
    }

    /// A load skips damaged records, and cannot tell whose they were.
    pub(crate) fn damaged_offsets_warning(self) -> Option<String> {
        let logs = self.store.logs();
        let log = logs.log(logs.partition_key(TOPIC, 0)?)?;
        (log.is_damaged() && !log.is_offline()).then(|| {
            format!(
                "{TOPIC} is damaged, so groups and queues may have lost their position, and \
                 may skip or repeat records. `mini-broker repair DIR --from BACKUP` previews the \
                 repair, whose report names them and the resets that they need"
            )
        })
    }
}
