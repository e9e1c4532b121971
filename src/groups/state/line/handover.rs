//! With `handover_wait`, a member still acknowledges the records of a partition that it has lost.
//!
//! The next owner gets nothing of that partition meanwhile, so no record is repeated and their
//! order is kept. Any ACK of the member extends the wait, because it may be working through the
//! records of other partitions first.

use std::time::Duration;

use super::member::Acknowledged;
use crate::api::ConnectionId;
use crate::groups::state::Groups;

impl Groups {
    /// Takes an ACK that the next owner of the partition waits for; `None` for any other ACK.
    /// [`Self::taken`] must follow a commit.
    pub(in crate::groups) fn acknowledge_handover(
        &mut self,
        connection: ConnectionId,
        partition: u32,
        below: i64,
        mono: Duration,
    ) -> Option<Acknowledged> {
        let member = self.members.get(&connection).filter(|it| it.hands_over())?;
        let underway = self.underway.get(&(connection, member.id, partition))?;
        if below > underway.next {
            return Some(Acknowledged::NotSent(Some(underway.next)));
        }
        if self.latest(underway.subscription, partition) >= Some(below) {
            return Some(Acknowledged::Nothing);
        }
        let member = self.members.get_mut(&connection)?;
        member.acknowledge_released(partition, below, mono);
        Some(Acknowledged::Commit(below))
    }

    /// Lets the next owners go on if the member has sent no ACK within `handover_wait`. Returns
    /// whether it did.
    pub(in crate::groups) fn expire_handover(
        &mut self,
        connection: ConnectionId,
        mono: Duration,
        turn: u64,
    ) -> bool {
        if let Some(member) = self.members.get_mut(&connection)
            && member.handover_deadline().is_some_and(|due| due <= mono)
        {
            member.handover_since = None;
            self.give_up(connection, turn);
            return true;
        }
        false
    }
}
