//! The messages that other threads send to a core.

use crate::runtime::cold::blocking_threads::JobAnswer;
use crate::runtime::security::handshakes::StepResult;
use crate::runtime::slots::Key;
use crate::runtime::sockets::handed_socket::HandedSocket;
use margay_engine::shard::SiblingMessage;
use margay_types::ShardId;

/// What other threads can put into a core's mailbox.
pub(crate) enum MailboxMessage<C> {
    /// A helper thread has an answer for a cold task.
    JobAnswer(Key, JobAnswer),
    /// Another core accepted a socket that is for this one.
    Socket(HandedSocket),
    /// Another core's shard says something to this one's.
    Sibling(ShardId, SiblingMessage),
    /// A step of a handshake is done.
    HandshakeStep(Box<StepResult>),
    /// Look at the shard, or ask it something, between two events.
    Visit(ShardVisitor<C>),
}

/// A function that another thread runs on a shard.
pub(crate) type ShardVisitor<C> = Box<dyn FnOnce(&mut C) + Send>;

impl<C> From<(Key, JobAnswer)> for MailboxMessage<C> {
    fn from((key, answer): (Key, JobAnswer)) -> Self {
        Self::JobAnswer(key, answer)
    }
}
