//! Invariants that hold between any two turns of a shard. Only tests and simulators check them, because the check
//! visits every group.

use crate::shard::group::Hosted;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;

impl<S: Seams> Shard<S> {
    /// Checks that the state of this shard is consistent. A shard that has failed promises nothing any more, and is not
    /// checked.
    ///
    /// # Panics
    /// If the state is inconsistent, which is a bug.
    pub fn check(&self) {
        if self.has_failed() {
            return;
        }
        assert!(self.means.effects.is_empty(), "effects were not executed");
        assert!(
            self.ticks_to_tell == 0,
            "{} ticks were told to nobody",
            self.ticks_to_tell
        );
        let hosted = || self.groups.values().map(|hosted| &**hosted);
        let (sends, applies) = self.means.agenda.counts();
        let flagged = |is: fn(&Hosted) -> bool| hosted().filter(|hosted| is(hosted)).count();
        assert!(
            sends == flagged(|hosted| hosted.on_agenda().sends())
                && applies == flagged(|hosted| hosted.on_agenda().applies()),
            "{sends} groups are to send and {applies} to apply, and others believe they are"
        );
        for hosted in hosted() {
            hosted.check(&self.means);
        }
        self.check_attachments();
    }

    /// Every attached session is open: a session that ends leaves no attachment.
    fn check_attachments(&self) {
        for (group, session) in self.means.attachments.sessions() {
            let host = self.groups.get(&group).map(|hosted| &hosted.machine.host);
            assert!(
                host.is_some_and(|host| host.stopped().is_some() || host.session(session).is_some()),
                "session {session} of group {group} is attached, and not open"
            );
        }
    }
}
