//! A session belongs to the first principal that opens or attaches it. The leader writes that down, so that every
//! later leader refuses the others.
//!
//! The entry is an expiry with the list `0, 0, client id (two numbers), principal`; 0 is no session. Before
//! [`Rules::ACCESS`] it means no more than any other expiry.

use crate::entries::payload::SessionNumber;
use crate::host::host::Host;
use crate::interface::operations::SKIP;
use crate::results::answers::Answers;
use margay_types::{ClientId, OperationId, PrincipalId, Rules, SessionId};
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The payload of the expire entry that gives the session of a client to a principal.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct Ownership {
    zero: [u8; 16],
    client: [u8; 16],
    owner: U64,
}

impl Ownership {
    /// It has no effect if the client has no session, or its session has an owner.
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
    /// The principal to which an open session belongs.
    #[must_use]
    pub fn owner_of(&self, session: SessionId) -> Option<PrincipalId> {
        self.sessions.owners.of(session)
    }

    /// The number of open sessions that belong to a principal.
    #[must_use]
    pub fn sessions_owned_by(&self, owner: PrincipalId) -> u32 {
        self.sessions.owners.count(owner)
    }

    /// Whether a principal with the role `read` may send this command. Any may give up the number of a refused one.
    #[must_use]
    pub fn is_for_readers(&self, operation: OperationId) -> bool {
        operation == SKIP
            || self
                .machine_type
                .commands_for_readers
                .contains(&operation.number())
    }

    /// Applies the list of an expire entry if it is an [`Ownership`]. Returns whether it is.
    pub(super) fn try_ownership(&mut self, list: &[SessionNumber], answers: &mut Answers) -> bool {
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
