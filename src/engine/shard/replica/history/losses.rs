//! Reports possible data losses to operators.
//!
//! A replica sometimes discards its machine's state or some log entries automatically, in order to follow its group
//! again. That data may have been the only copy. The replica is healthy afterwards, so the loss would go unnoticed. The
//! health report therefore keeps showing the possible loss, even across restarts, until an operator acknowledges it.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::{Group, ShardContext};
use margay_machine::StopReason;
use margay_raft::{PossibleLosses, Replica};

impl Group {
    /// Clears this replica's possible losses, and the shard's warning that the group may have lost entries in a disk
    /// rollback. Called when an operator acknowledges them. Returns whether there was anything to clear.
    pub(crate) fn acknowledge_losses<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> bool {
        let had_any = self.replica.possible_losses() != PossibleLosses::default();
        self.step(context, Replica::acknowledge_losses);
        context.rollback.acknowledge(self.id()) || had_any
    }

    /// Called before this replica's machine is replaced by a checkpoint that it has received. If the machine had
    /// stopped, warns of a possible loss and passes it to the Raft core to record. There are two exceptions:
    ///
    /// * The stop reason is `Refused`: the binary cannot run the group, or the state is not in memory, as on a new
    ///   replica.
    /// * The machine has run a callback that an operator told the group to skip, so its state is meant to be replaced.
    pub(crate) fn note_state_replaced<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(stopped) = self.machine.state.stopped() else {
            return;
        };
        let is_skipped = stopped.reason == StopReason::SkipCameLate || self.missed_skip().is_some();
        if stopped.reason == StopReason::Refused || is_skipped {
            return;
        }
        let index = stopped.index;
        context
            .notices
            .push(Notice::of_replaced_state(self.id(), index));
        self.step(context, |core, effects| {
            core.note_state_replaced(index, effects);
        });
    }

    /// Returns a message for each possible loss that no operator has acknowledged yet.
    pub(crate) fn loss_notices(&self) -> impl Iterator<Item = Notice> {
        let (group, losses) = (self.id(), self.replica.possible_losses());
        let replaced = losses.state_replaced;
        let replaced = replaced.map(|index| Notice::of_replaced_state(group, index));
        let deleted = losses.tail_deleted;
        let deleted = deleted.map(|from| Notice::of_deleted_tail(group, from));
        replaced.into_iter().chain(deleted)
    }
}
