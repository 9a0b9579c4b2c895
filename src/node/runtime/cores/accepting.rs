//! Accepts connections on the node's listening socket, which all cores share. A *core* is the thread that runs one
//! shard. In the code, the value `core` is that shard.
//!
//! The kernel wakes only one waiter for each new connection. If all cores waited, the kernel could choose a core that
//! hangs. So only the first core keeps accept operations pending.
//!
//! The other cores help if the first core falls behind or hangs. They poll the socket at each 10 ms tick. If they find
//! connections queued at two ticks in a row, they accept the queued connections.

use super::core_loop::{CoreLoop, LoopParts, Stage};
use crate::runtime::core_trait::Core;
use crate::runtime::kernel::listener;
use crate::runtime::kernel::operation::{Operation, Purpose};
use crate::runtime::kernel::ring::{Completion, OperationOutput};
use crate::runtime::limits::PENDING_ACCEPTS_MAX;
use crate::runtime::sockets::network::CoreContext;
use margay_types::ShardId;
use std::rc::Rc;

impl<C: Core + 'static> CoreLoop<C> {
    /// Starts accept operations until `PENDING_ACCEPTS_MAX` are in flight. A core other than the first does so only if
    /// the first core has fallen behind.
    pub(crate) fn arm_missing_accepts(&mut self) {
        if self.parts.shard == ShardId::FIRST || self.poll_accept_backlog() {
            (self.pending_accepts..PENDING_ACCEPTS_MAX).for_each(|_| self.arm_accept());
        }
    }

    /// Polls the listening socket. Returns whether a connection was queued both at this call and at the previous call.
    fn poll_accept_backlog(&mut self) -> bool {
        // Report no backlog until the first shard has recovered its log. Before that, the other shards cannot admit a
        // connection: they know neither the cluster's nodes nor the access rights of clients.
        let has_backlog = listener::has_pending_connection(&self.parts.listener)
            && self
                .parts
                .shards
                .counters_of(ShardId::FIRST)
                .has_recovered();
        std::mem::replace(&mut self.saw_accept_backlog, has_backlog) && has_backlog
    }

    /// Starts one accept operation.
    fn arm_accept(&mut self) {
        let (ring, listener) = (&mut self.parts.ring, Rc::clone(&self.parts.listener));
        let accept = ring.start(Purpose::Accept, Operation::Accept { listener });
        self.pending_accepts += 1;
        if self.parts.shard != ShardId::FIRST {
            // A helping core must take a queued connection, but must not wait for a new one. Cancelling at once
            // achieves this, because the kernel tries the accept once before it processes the cancellation.
            ring.cancel(accept);
        }
    }

    pub(crate) fn on_accept(&mut self, completion: Completion, now_ns: u64) {
        self.pending_accepts -= 1;
        let (Stage::Running, Some(core)) = (&self.stage, &mut self.core) else {
            return;
        };
        let LoopParts { ring, network, .. } = &mut self.parts;
        if let OperationOutput::Descriptor(socket) = completion.output {
            network.on_accepted(ring, socket, &mut CoreContext { core, now_ns });
        }
        match completion.result {
            Ok(_) => self.arm_accept(),
            Err(error) if error.raw_os_error() == Some(libc::ECANCELED) => {}
            // The process has most likely run out of descriptors. A later tick starts the accept again.
            Err(error) => network.on_accept_failed(&error, now_ns),
        }
    }
}
