//! Takes connections from the port of the node. The first core waits for them; the others help when it falls behind.
//!
//! Only one core waits in the kernel, because that wakes only one waiter for a connection, and may choose one that
//! hangs. The others look at the port in each tick. If connections wait at two looks in a row, they take what is there.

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
    /// Starts the accepts that are missing, if this core is to accept now.
    pub(crate) fn arm_missing_accepts(&mut self) {
        if self.parts.shard == ShardId::FIRST || self.poll_accept_backlog() {
            (self.pending_accepts..PENDING_ACCEPTS_MAX).for_each(|_| self.arm_accept());
        }
    }

    /// Returns whether the first core needs help.
    fn poll_accept_backlog(&mut self) -> bool {
        // Until the first shard has recovered, the others know neither peers nor grants.
        let is_waiting = listener::has_pending_connection(&self.parts.listener)
            && self
                .parts
                .shards
                .counters_of(ShardId::FIRST)
                .has_recovered();
        std::mem::replace(&mut self.saw_accept_backlog, is_waiting) && is_waiting
    }

    fn arm_accept(&mut self) {
        let (ring, listener) = (&mut self.parts.ring, Rc::clone(&self.parts.listener));
        let accept = ring.start(Purpose::Accept, Operation::Accept { listener });
        self.pending_accepts += 1;
        if self.parts.shard != ShardId::FIRST {
            // The kernel tries once before it sees this.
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
            // Out of descriptors, most likely: the next tick tries again.
            Err(error) => network.on_accept_failed(&error, now_ns),
        }
    }
}
