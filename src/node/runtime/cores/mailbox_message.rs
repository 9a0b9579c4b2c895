//! Defines the messages that other threads send to the mailbox of a core (the thread of a shard).

use crate::runtime::cold::blocking_threads::JobAnswer;
use crate::runtime::security::handshakes::StepResult;
use crate::runtime::slots::Key;
use crate::runtime::sockets::handed_socket::HandedSocket;
use margay_engine::shard::SiblingMessage;
use margay_types::ShardId;

/// A message in the mailbox of a core. `C` is the type of the shard.
pub(crate) enum MailboxMessage<C> {
    /// A helper thread's answer to a blocking job. The key identifies the job among those that this core has requested.
    JobAnswer(Key, JobAnswer),
    /// A connection that another core accepted, but that is addressed to this core's shard.
    Socket(HandedSocket),
    /// A message from the given shard of this node.
    Sibling(ShardId, SiblingMessage),
    /// The result of a step of a TLS handshake. A separate thread computes these steps.
    HandshakeStep(Box<StepResult>),
    /// A closure to run on the shard between two events.
    Visit(ShardVisitor<C>),
}

/// A closure that another thread sends to a shard. It runs on the shard's thread.
pub(crate) type ShardVisitor<C> = Box<dyn FnOnce(&mut C) + Send>;

impl<C> From<(Key, JobAnswer)> for MailboxMessage<C> {
    fn from((key, answer): (Key, JobAnswer)) -> Self {
        Self::JobAnswer(key, answer)
    }
}
