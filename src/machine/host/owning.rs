//! Records which principal (authenticated identity) owns a session.
//!
//! A session belongs to the first principal that opens it or attaches a connection to it. The leader logs the owner, so
//! that every later leader refuses other principals too.
//!
//! The owner is logged as an expire entry, whose payload is normally a list of session ids. Here the list is
//! `0, 0, client id (two numbers), principal`, and no session has the id 0. Before cluster version [`Rules::ACCESS`],
//! such an entry is applied as an ordinary expire entry.

use crate::entries::payload::SessionNumber;
use crate::host::host::Host;
use crate::interface::operations::SKIP;
use crate::results::answers::Answers;
use margay_types::{ClientId, OperationId, PrincipalId, Rules, SessionId};
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The payload of the special expire entry that makes a principal (an authenticated identity) the owner of a client's
/// session.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct Ownership {
    zero: [u8; 16],
    client: [u8; 16],
    owner: U64,
}

impl Ownership {
    /// Creates the payload that assigns the session of `client` to `owner`. The entry has no effect if the client has
    /// no open session, or if the session already has an owner.
    #[must_use]
    pub fn new(client: ClientId, owner: PrincipalId) -> Self {
        Self {
            zero: [0; 16],
            client: client.bytes(),
            owner: owner.number().into(),
        }
    }
}

impl Host {
    /// Returns the principal (the authenticated identity) that owns an open session, if the session has an owner.
    #[must_use]
    pub fn owner_of(&self, session: SessionId) -> Option<PrincipalId> {
        self.sessions.owners.of(session)
    }

    /// Returns the number of open sessions that a principal owns.
    #[must_use]
    pub fn sessions_owned_by(&self, owner: PrincipalId) -> u32 {
        self.sessions.owners.count(owner)
    }

    /// Returns whether a principal that has only the role `read` may send this command. `SKIP` is always allowed,
    /// because a client needs it to use up the sequence number of a refused command.
    #[must_use]
    pub fn is_for_readers(&self, operation: OperationId) -> bool {
        operation == SKIP
            || self
                .machine_type
                .commands_for_readers
                .contains(&operation.number())
    }

    /// If the list of an expire entry encodes an [`Ownership`], applies it and returns `true`. Otherwise does nothing.
    pub(super) fn try_apply_ownership(
        &mut self,
        list: &[SessionNumber],
        answers: &mut Answers,
    ) -> bool {
        let read = Ownership::ref_from_bytes(list.as_bytes()).ok();
        let Some(read) = read.filter(|it| it.zero == [0; 16] && self.rules >= Rules::ACCESS) else {
            return false;
        };
        if let Some(session) = self.sessions.of_client(ClientId::new(read.client)) {
            let owner = PrincipalId::new(read.owner.get());
            self.sessions.owners.assign(session, owner);
            let held = self.owner_of(session).unwrap_or(owner).number();
            let output = answers.effects.output_mut();
            output.extend_from_slice(&held.to_le_bytes());
        }
        true
    }
}
