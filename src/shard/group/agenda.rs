//! Puts a group on the agenda of the turn, and takes it off.

use crate::shard::group::hosted::Hosted;
use crate::shard::group::means::Means;
use crate::shard::links::seams::Seams;
use margay_raft::Effect;

impl Hosted {
    /// Puts the group on the agenda for both sending and applying.
    pub(crate) fn touch<S: Seams>(&mut self, means: &mut Means<S>) {
        self.will_send(means);
        self.will_apply(means);
    }

    /// Puts the group on the agenda for sending, because its core may have messages to send.
    pub(crate) fn will_send<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.on_agenda.sends {
            self.on_agenda.sends = true;
            means.agenda.to_send.push(self.group());
        }
    }

    /// Puts the group on the agenda for applying. This includes answering queries and continuing a checkpoint.
    pub(crate) fn will_apply<S: Seams>(&mut self, means: &mut Means<S>) {
        if !self.on_agenda.applies {
            self.on_agenda.applies = true;
            means.agenda.to_apply.push(self.group());
        }
    }

    /// Takes the group off the agenda for sending, just before it sends. Later events put it back.
    pub(crate) fn take_send(&mut self) {
        self.on_agenda.sends = false;
    }

    /// Takes the group off the agenda for applying, just before it applies.
    pub(crate) fn take_apply(&mut self) {
        self.on_agenda.applies = false;
    }

    /// Puts the group on the agenda that the effects of an input require. Returns whether they require sending.
    pub(crate) fn enter_agenda<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        effects: &[Effect],
    ) -> bool {
        let (mut sends, mut applies) = (self.replica.has_to_flush(), false);
        for effect in effects {
            match effect {
                Effect::Send { .. }
                | Effect::SendAppend { .. }
                | Effect::SaveHardState { .. }
                | Effect::SaveMemory { .. }
                | Effect::Truncate { .. }
                | Effect::Store { .. }
                | Effect::StoreOwn { .. } => {}
                Effect::Commit { .. } | Effect::ReadReady { .. } | Effect::ReadRefused { .. } => {
                    applies = true;
                }
                Effect::RoleChanged { .. }
                | Effect::ConfigurationChanged { .. }
                | Effect::StandingChanged { .. } => {
                    (sends, applies) = (true, true);
                }
            }
        }
        if sends {
            self.will_send(means);
        }
        if applies {
            self.will_apply(means);
        }
        sends
    }
}
