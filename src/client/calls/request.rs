//! The requests that handles send to the driver of their client.

use crate::calls::answer::{AnswerReceiver, AnswerSender, Permit, Ticket, answer_channel};
use crate::calls::fate::Fate;
use crate::calls::mailbox::EventReader;
use crate::calls::status::SessionStatus;
use crate::error::ClientError;
use crate::protocol::Contact;
use crate::protocol::Question;
use crate::protocol::SessionKey;
use crate::strategy::{ReadAt, Strategy};
use margay_types::{ClusterId, GroupId, Index, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::SlotMap;
use margay_wire::client::Position;
use std::collections::BTreeMap;

/// The result of a call that is neither a command nor a query.
pub(crate) type Result<T> = core::result::Result<T, ClientError>;

/// A recovery number and an index for each group.
type SeenPositions = BTreeMap<GroupId, (u32, Index)>;

/// A command that has no sequence number yet.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) operation: OperationId,
    pub(crate) bytes: Vec<u8>,
    pub(crate) deadline_ns: u64,
    pub(crate) answer: AnswerSender<Fate>,
    pub(crate) extra: ExtraAnswer,
}

/// What the caller of a command wants besides its output. It is answered before the command is.
#[derive(Debug)]
pub(crate) enum ExtraAnswer {
    Nothing,
    /// Level `Linearizable`, and whether all sessions have received the events.
    Receipt(AnswerSender<bool>),
    /// The events that follow the answer.
    Events(AnswerSender<EventReader>),
}

impl ExtraAnswer {
    /// A new wish for each attempt to send a command. `last_receiver` has the answer to the last one.
    pub(crate) fn per_attempt<T>(
        extra: fn(AnswerSender<T>) -> Self,
        last_receiver: &mut Option<AnswerReceiver<T>>,
    ) -> impl FnMut() -> Self {
        move || {
            let (answer, receiver) = answer_channel();
            *last_receiver = Some(receiver);
            extra(answer)
        }
    }

    /// The answer to the wish of a command that has its output. It is there already, so this does not block.
    pub(crate) fn take_answer<T>(last_receiver: Option<AnswerReceiver<T>>) -> T {
        last_receiver
            .and_then(AnswerReceiver::wait)
            .expect("a wish is answered before its command")
    }
}

/// A request of a handle.
#[derive(Debug)]
pub(crate) enum Request {
    /// Asks for the present map if it has this keyspace, otherwise for a newer one.
    Map {
        keyspace: Option<String>,
        deadline_ns: u64,
        answer: AnswerSender<Result<SlotMap>>,
    },
    /// With a renewal in the strategy, the session has a status, and its readers are told of that.
    Open {
        group: GroupId,
        deadline_ns: u64,
        strategy: Strategy,
        release: ReleaseHook,
        answer: AnswerSender<Result<SessionGuard>>,
    },
    Submit {
        session: SessionKey,
        command: Command,
    },
    /// The caller cancels this call.
    GiveUp {
        session: SessionKey,
        call: Ticket<Fate>,
    },
    Ask {
        question: Question,
        strategy: Strategy,
        bytes: Vec<u8>,
        answer: AnswerSender<Fate>,
    },
    /// Asks a group for its identity, and whether it has reached an index.
    Identify {
        position: (GroupId, Index),
        read_at: ReadAt,
        deadline_ns: u64,
        answer: AnswerSender<Fate>,
    },
    /// Asks for the cluster, and the recovery number and index that the client has seen of each group.
    Positions(AnswerSender<(ClusterId, SeenPositions)>),
    /// Asks which of these groups are later than all that the present map knows of.
    Unmapped(Vec<GroupId>, AnswerSender<Vec<GroupId>>),
    /// Later queries must reflect these positions.
    AtLeast(Vec<Position>),
    /// A command of level `None`.
    Loose { group: GroupId, command: Command },
    /// Asks for the events of a session.
    Events {
        session: SessionKey,
        answer: AnswerSender<Result<EventReader>>,
    },
    Close {
        session: SessionKey,
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    },
    /// Asks why a session ended; `None` if it was not lost.
    Ended {
        session: SessionKey,
        answer: AnswerSender<Option<Refusal>>,
    },
    /// Asks how often the group of an open session was recovered.
    Recoveries {
        session: SessionKey,
        answer: AnswerSender<Option<u32>>,
    },
    /// Asks how well the client is in touch with its cluster.
    Contact(AnswerSender<Contact>),
    /// The last handle of a session was dropped.
    Release(SessionKey),
    /// Closes all sessions and ends the client.
    End {
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    },
}

/// What to do with a session when its last handle is dropped.
pub(crate) struct ReleaseHook(Option<Box<dyn FnOnce(SessionKey) + Send + Sync>>, Permit);

impl ReleaseHook {
    /// Calls `release` when the last handle of the session is dropped. The session takes `permit` until then, and until
    /// it is closed.
    #[cfg_attr(
        not(feature = "tokio"),
        expect(dead_code, reason = "only tasks hold sessions by handles")
    )]
    pub(crate) fn new(
        permit: Permit,
        release: impl FnOnce(SessionKey) + Send + Sync + 'static,
    ) -> Self {
        Self(Some(Box::new(release)), permit)
    }

    pub(crate) fn permit(&self) -> Permit {
        self.1.clone()
    }

    /// Leaves the session open until it is closed or its client ends.
    pub(crate) const fn none() -> Self {
        Self(None, None)
    }
}

impl core::fmt::Debug for ReleaseHook {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        formatter.write_str(if self.0.is_some() {
            "by handle"
        } else {
            "with client"
        })
    }
}

/// The right to use a session. The driver passes it to a handle. Dropping it releases the session.
#[derive(Debug)]
pub(crate) struct SessionGuard {
    pub(crate) key: SessionKey,
    pub(crate) status: Option<SessionStatus>,
    /// Whether the command of its idempotency key was applied before.
    pub(crate) was_used: bool,
    release: ReleaseHook,
}

impl SessionGuard {
    pub(crate) const fn new(
        key: SessionKey,
        status: Option<SessionStatus>,
        release: ReleaseHook,
    ) -> Self {
        Self {
            key,
            status,
            was_used: false,
            release,
        }
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(release) = self.release.0.take() {
            release(self.key);
        }
    }
}
