//! A replica gave up its state or entries by itself, and they may have been the only copy. Nothing is wrong with it
//! afterwards, so the reason in `health` lasts, also across restarts, until an operator acknowledges it.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::{Group, ShardContext};
use margay_machine::StopReason;
use margay_raft::{PossibleLosses, Replica};

impl Group {
    /// An operator knows what a replica may have lost. Returns whether there was anything.
    pub(crate) fn acknowledge_losses<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> bool {
        let had_any = self.replica.possible_losses() != PossibleLosses::default();
        self.step(context, Replica::acknowledge_losses);
        context.rollback.acknowledge(self.id()) || had_any
    }

    /// The state of the others is about to replace the machine's. That is no news if the machine runs or never began,
    /// or if an operator's skip asks for it.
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

    /// What no operator has acknowledged yet.
    pub(crate) fn loss_notices(&self) -> impl Iterator<Item = Notice> {
        let (group, losses) = (self.id(), self.replica.possible_losses());
        let replaced = losses.state_replaced;
        let replaced = replaced.map(|index| Notice::of_replaced_state(group, index));
        let deleted = losses.tail_deleted;
        let deleted = deleted.map(|from| Notice::of_deleted_tail(group, from));
        replaced.into_iter().chain(deleted)
    }
}
