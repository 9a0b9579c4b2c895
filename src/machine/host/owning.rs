//! Records which principal (authenticated identity) owns a session.
//!
//! A session belongs to the first principal that opens it or attaches a connection to it. A client without TLS has no
//! principal. The leader logs the owner, so that every later leader refuses other principals too.
//!
//! There is no separate kind of log entry for this. The owner is logged in an *expire entry*, whose payload normally
//! lists the ids of sessions to expire. No session has the id 0, so 16 zero bytes mark the payload as an `Ownership`
//! instead. Before cluster version [`Rules::ACCESS`], the mark is not recognized, and the entry is applied as an
//! ordinary expire entry.

use crate::entries::payload::SessionNumber;
use crate::host::host::Host;
use crate::interface::machine::EncodedOperation;
use crate::interface::operations::SKIP;
use crate::results::answers::Answers;
use margay_types::{ClientId, OperationId, PrincipalId, Rules, SessionId};
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The payload of a log entry that makes a principal (an authenticated identity) the owner of a client's session. It is
/// logged as an expire entry, and begins with 16 zero bytes to distinguish it from a list of session ids.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct Ownership {
    marker: [u8; 16],
    client: [u8; 16],
    owner: U64,
}

impl Ownership {
    /// Creates the payload that assigns the session of `client` to `owner`. The entry has no effect if the client has
    /// no open session, or if the session already has an owner.
    #[must_use]
    pub fn new(client: ClientId, owner: PrincipalId) -> Self {
        Self {
            marker: [0; 16],
            client: client.bytes(),
            owner: owner.number().into(),
        }
    }
}

impl Host {
    /// Returns the principal (the authenticated identity) that owns an open session, if the session has an owner.
    #[must_use]
    pub fn owner_of(&self, session: SessionId) -> Option<PrincipalId> {
        self.sessions.owners.owner_of(session)
    }

    /// Returns the number of open sessions that a principal owns.
    #[must_use]
    pub fn sessions_owned_by(&self, owner: PrincipalId) -> u32 {
        self.sessions.owners.count(owner)
    }

    /// Returns whether a principal that has only the role `read` may send this command. That holds for the commands
    /// that the machine lists as such, and for `SKIP`. A client sends the no-op `SKIP` to use up the sequence number of
    /// a refused command.
    #[must_use]
    pub fn is_for_readers(&self, operation: OperationId) -> bool {
        operation == SKIP
            || self
                .machine_type
                .commands_for_readers
                .contains(&operation.number())
    }

    /// Returns whether the state machine allows this operation only to principals with the role `admin`. Returns false
    /// if the host has no machine, because it then runs no operation.
    #[must_use]
    pub fn needs_admin(&self, operation: EncodedOperation<'_>) -> bool {
        let is_skip = matches!(operation, EncodedOperation::Command(SKIP, _));
        let Some(machine) = self.machine.as_ref().filter(|_| !is_skip) else {
            return false;
        };
        // A panic does not stop the host. It leaves `needs_admin` true.
        let mut needs_admin = true;
        let _ = (self.guard)(&mut || needs_admin = machine.needs_admin(operation));
        needs_admin
    }

    /// Applies the payload `list` of an expire entry if it encodes an [`Ownership`], and returns whether it does. If
    /// the session is open, the entry's output is its resulting owner, which may be an earlier one.
    pub(super) fn try_apply_ownership(
        &mut self,
        list: &[SessionNumber],
        answers: &mut Answers,
    ) -> bool {
        let ownership = Ownership::ref_from_bytes(list.as_bytes()).ok();
        let Some(ownership) =
            ownership.filter(|it| it.marker == [0; 16] && self.rules >= Rules::ACCESS)
        else {
            return false;
        };
        if let Some(session) = self.sessions.of_client(ClientId::new(ownership.client)) {
            let owner = PrincipalId::new(ownership.owner.get());
            self.sessions.owners.assign(session, owner);
            let actual_owner = self.owner_of(session).unwrap_or(owner).number();
            let output = answers.effects.output_mut();
            output.extend_from_slice(&actual_owner.to_le_bytes());
        }
        true
    }
}
