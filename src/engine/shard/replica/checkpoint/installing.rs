//! Installs a checkpoint (a snapshot) that this replica has received and decoded.
//!
//! The Raft core, the log and the state machine must agree on the replica's state, so all three switch to the
//! checkpoint within one iteration of the shard's event loop.

use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::incoming_stream::{
    IncomingStream, ReceiveStage, StreamSource,
};
use crate::shard::replica::pressure::memory::OfferOutcome;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::payload::{CheckpointPointer, TailAction};
use margay_raft::{Configuration, RefillMode, Role};
use margay_types::{Index, Rules};

impl Group {
    /// Installs the decoded checkpoint, if possible. Does nothing during an election, or while entries are being read
    /// from disk for the current state machine. The group's periodic checkpoint task tries again later.
    pub(super) fn try_install<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.replica.is_leader() {
            // Drop the received checkpoint. The log holds only one unfinished checkpoint per group, so keeping it would
            // prevent this leader from writing its own.
            return self.drop_incoming(context);
        }
        if self.is_loading() || self.replica.role() != Role::Follower {
            return;
        }
        // Older binaries may be unable to read the received checkpoint. If so, wait until the node's on-disk format
        // version has been raised, which locks those binaries out.
        let stage = self.checkpoints.incoming.as_ref().map(|it| &it.stage);
        if let Some(ReceiveStage::Decoded(it)) = stage
            && !context.format.request(it.required_version())
        {
            return;
        }
        let Some((mut incoming, decoded)) = self.take_decoded(context) else {
            return;
        };
        let (host, configuration) = match decoded.restore(&context.registry) {
            Ok(restored) => restored,
            Err(error) => {
                context.log.discard_unfinished(self.id());
                return self.on_unusable_state(context, &error.to_string());
            }
        };

        if incoming.source != StreamSource::Leader {
            incoming.offer.effect_chain = host.chain();
        }
        self.reload_state.on_offer_tried(
            OfferOutcome::Installed,
            incoming.offer.bytes,
            incoming.free_memory_bytes,
            context.now_ns,
        );
        self.note_state_replaced(context);
        self.switch_to_checkpoint(context, &incoming, &configuration);
        self.on_live_set_written(context, host.live().cloned().unwrap_or_default(), 0);
        self.replace_host(context, host, configuration);
        self.checkpoints
            .on_restored(incoming.at.index, incoming.offer.bytes);
        self.checkpoints.are_versions_stored = self.machine.host.rules() > Rules::FIRST;
        self.mark_ready(context);
    }

    /// Switches the Raft core to the received checkpoint. Then writes the checkpoint's final record, the *pointer*,
    /// which makes the stored chunks valid. `configuration` is the checkpoint's membership, with the index of the entry
    /// that set it.
    fn switch_to_checkpoint<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        incoming: &IncomingStream,
        configuration: &(Index, Configuration),
    ) {
        let (group, at) = (self.id(), incoming.at);
        let members = configuration.clone();
        let outcome =
            self.step_and_mark_ready(context, |core, effects| core.install(at, members, effects));
        let (log_mode, write) = outcome;
        let pointer = CheckpointPointer {
            at,
            floor: at,
            stream_epoch: context.log.stream_epoch(group) + 1,
            install_sequence: 0,
            stream_bytes: incoming.offer.bytes,
            chunk_count: incoming.offer.chunks,
            replica: self.identity.created().replica,
            tail_action: match log_mode {
                RefillMode::KeepsLog => TailAction::Keep,
                RefillMode::ReplacesLog => TailAction::Remove,
            },
            stream_hash: incoming.offer.hash,
            live_hash: [0; 16],
            effect_chain: incoming.offer.effect_chain,
        };
        let configuration_index = configuration.0;
        let written = context
            .log
            .write_refill(group, &pointer, configuration_index, write);
        context.fail_on_error(written);
        self.on_log_replaced();
    }
}
