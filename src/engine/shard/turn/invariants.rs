//! Checks the invariants that hold between any two turns (iterations of the event loop) of a shard. Only tests and the
//! simulator run the check, because it visits every group.

use crate::shard::parts::Environment;
use crate::shard::replica::schedule;
use crate::shard::turn::shard::Shard;

impl<S: Environment> Shard<S> {
    /// Checks that the state of this shard is consistent. A shard that has failed is not checked, because its
    /// invariants need not hold.
    ///
    /// # Panics
    /// Panics if the state is inconsistent, which is a bug.
    pub fn check(&self) {
        if self.has_failed() {
            return;
        }
        assert!(
            self.pending_ticks == 0,
            "{} ticks were told to nobody",
            self.pending_ticks
        );
        schedule::check_invariants(&self.groups, &self.context);
        self.check_attachments();
        self.check_components();
    }

    /// Lets each component of the shard assert its own invariants.
    fn check_components(&self) {
        let (groups, context, repairs) = (&self.groups, &self.context, &self.repairs);
        self.manifest.check_invariants(context);
        context.nodes.check_invariants();
        self.membership
            .check_invariants(groups, repairs, &self.tombstones);
        self.take_overs.check_invariants(groups, repairs);
        self.histories
            .check_invariants(groups, repairs, |id| self.membership.has_invited_in(id));
        context
            .timing
            .check_invariants(self.manifest.durable_timeout());
    }

    /// Asserts that each session attached to a connection is still open. Groups whose state machines have stopped are
    /// exempt.
    fn check_attachments(&self) {
        for (id, session) in self.context.attachments.sessions() {
            let host = self.groups.get(&id).map(|group| &group.machine.host);
            assert!(
                host.is_some_and(|host| host.stopped().is_some() || host.session(session).is_some()),
                "session {session} of group {id} is attached, and not open"
            );
        }
    }
}
