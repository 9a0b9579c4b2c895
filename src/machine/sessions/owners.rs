//! Records which principal (authenticated identity) owns each open session. A session may have no owner, for example if
//! it was opened without TLS.

use crate::shared;
use margay_types::{PrincipalId, SessionId};

/// The owner of each session, and the number of sessions of each owner. This is stored outside `Session` to keep that
/// struct small.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owners {
    by_session: shared::Map<SessionId, PrincipalId>,
    counts: shared::Map<PrincipalId, u32>,
}

impl Owners {
    pub(crate) fn owner_of(&self, session: SessionId) -> Option<PrincipalId> {
        self.by_session.get(&session).copied()
    }

    pub(crate) fn count(&self, owner: PrincipalId) -> u32 {
        self.counts.get(&owner).copied().unwrap_or(0)
    }

    /// Makes `owner` the owner of `session`, unless the session already has an owner.
    pub(crate) fn assign(&mut self, session: SessionId, owner: PrincipalId) {
        if self.owner_of(session).is_none() {
            self.by_session.insert(session, owner);
            *self.counts.get_or_insert_with(&owner, || 0) += 1;
        }
    }

    /// Forgets the owner of a session that has ended.
    pub(crate) fn on_ended(&mut self, session: SessionId) {
        let Some(owner) = self.owner_of(session) else {
            return;
        };
        self.by_session.remove(&session);
        match self.count(owner) - 1 {
            0 => _ = self.counts.remove(&owner),
            remaining => self.counts.insert(owner, remaining),
        }
    }
}
