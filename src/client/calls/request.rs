//! Defines the requests that a client's handles send to its driver (the thread or task that does the client's I/O). A
//! request that has a result carries the channel on which the driver answers.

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

/// The position up to which the client has seen each group's log, as a recovery number and a log index. The recovery
/// number changes whenever an operator recovers the group by force, which may discard log entries.
type SeenPositions = BTreeMap<GroupId, (u32, Index)>;

/// A command that has not been given a sequence number in a session yet.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) operation: OperationId,
    pub(crate) bytes: Vec<u8>,
    pub(crate) deadline_ns: u64,
    pub(crate) answer: AnswerSender<Fate>,
    pub(crate) extra: ExtraAnswer,
}

/// A second result that the caller of a command wants besides the output. The driver sends the second result first, so
/// it is available when the output arrives.
#[derive(Debug)]
pub(crate) enum ExtraAnswer {
    Nothing,
    /// Submits the command at consistency level `Linearizable`, and reports whether all sessions have received the
    /// events that it published.
    Receipt(AnswerSender<bool>),
    /// Returns a reader for the session's events that follow the command's output.
    Events(AnswerSender<EventReader>),
}

impl ExtraAnswer {
    /// Returns a closure that creates a new `ExtraAnswer` for each attempt to send a command. `extra` is the
    /// constructor of the wanted variant. The closure stores the receiver of the latest attempt in `last_receiver`.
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

    /// Returns the second result of a command whose output has arrived. That result is sent before the output, so this
    /// does not block.
    pub(crate) fn take_answer<T>(last_receiver: Option<AnswerReceiver<T>>) -> T {
        last_receiver
            .and_then(AnswerReceiver::wait)
            .expect("a wish is answered before its command")
    }
}

/// A request from a handle to the driver.
#[derive(Debug)]
pub(crate) enum Request {
    /// Asks for the cluster map: the current map if it contains `keyspace`, and otherwise a newer map.
    Map {
        keyspace: Option<String>,
        deadline_ns: u64,
        answer: AnswerSender<Result<SlotMap>>,
    },
    /// Opens a session. If `strategy.renewal` is set, the client regularly asks the group to confirm that the session
    /// is alive. The program can then observe the session's state, through a `SessionStatus` and through the session's
    /// event readers.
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
    /// Cancels the command that `call` identifies.
    Cancel {
        session: SessionKey,
        call: Ticket<Fate>,
    },
    Query {
        question: Question,
        strategy: Strategy,
        bytes: Vec<u8>,
        answer: AnswerSender<Fate>,
    },
    /// Asks a group for its `Identity`, which distinguishes it from other groups that had the same id. Also asks
    /// whether the group has reached the given log index.
    Identify {
        position: (GroupId, Index),
        read_at: ReadAt,
        deadline_ns: u64,
        answer: AnswerSender<Fate>,
    },
    /// Asks for the id of the cluster, and for the position up to which the client has seen each group's log. If a
    /// group is given, asks only for the position in that group.
    Positions(Option<GroupId>, AnswerSender<(ClusterId, SeenPositions)>),
    /// Asks which of these groups are neither in the current cluster map nor known to be deleted. They may be newer
    /// than the map.
    Unmapped(Vec<GroupId>, AnswerSender<Vec<GroupId>>),
    /// Makes later queries reflect at least these log positions.
    AtLeast(Vec<Position>),
    /// Submits a command without a session (consistency level `None`).
    SubmitSessionless { group: GroupId, command: Command },
    /// Asks for a new reader of a session's events.
    Events {
        session: SessionKey,
        answer: AnswerSender<Result<EventReader>>,
    },
    Close {
        session: SessionKey,
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    },
    /// Asks why a session was lost, meaning that it ended without being closed by this client. The answer is `None` if
    /// no loss is recorded for it.
    WhyLost {
        session: SessionKey,
        answer: AnswerSender<Option<Refusal>>,
    },
    /// Asks for the recovery number of an open session's group, which changes with each forced recovery.
    RecoveryNumber {
        session: SessionKey,
        answer: AnswerSender<Option<u32>>,
    },
    /// Asks which nodes the client failed to reach, and whether its cluster map came from a node that has no contact
    /// with a quorum.
    Contact(AnswerSender<Contact>),
    /// Closes a session whose last handle was dropped.
    Release(SessionKey),
    /// Closes all sessions and shuts the client down.
    Shutdown {
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    },
}

/// Holds the callback that runs when the last handle of a session is dropped. Also holds the permit that counts the
/// session against the client's limit on sessions.
pub(crate) struct ReleaseHook(Option<Box<dyn FnOnce(SessionKey) + Send + Sync>>, Permit);

impl ReleaseHook {
    /// Creates a hook that calls `release` when the last handle of the session is dropped. `permit` is held until the
    /// last handle is gone and the session is closed. Only the Tokio client uses such hooks.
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

    /// Creates a hook that does nothing, so that dropping the `SessionGuard` does not close the session.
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

/// The owner of an open session, which the driver passes to a handle. Dropping the guard runs the session's
/// `ReleaseHook`.
#[derive(Debug)]
pub(crate) struct SessionGuard {
    pub(crate) key: SessionKey,
    pub(crate) status: Option<SessionStatus>,
    /// Only for a session that was opened to run one command under an idempotency key: whether that command had already
    /// been applied when the session opened.
    pub(crate) was_key_applied: bool,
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
            was_key_applied: false,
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
