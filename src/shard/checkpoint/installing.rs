//! Switches a replica to a state that arrived: core, log and machine together, in one turn.

use crate::limits::STREAM_USELESS_NS;
use crate::shard::checkpoint::incoming::Incoming;
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::storage::payload::{CheckpointPointer, Tail};
use margay_raft::{Configuration, Refill, Role};
use margay_types::{Index, Rules};

impl Hosted {
    /// Installs the state that was read. During an election, and while entries for the old machine are being read, it
    /// waits for the next look.
    pub(super) fn try_install<S: Seams>(&mut self, means: &mut Means<S>) {
        if self.replica.is_leader() {
            // It would keep the place of the leader's own checkpoints.
            return self.drop_incoming(means);
        }
        if self.is_loading() || self.replica.role() != Role::Follower {
            return;
        }
        let Some((incoming, arrived)) = self.take_arrived(means) else {
            return;
        };
        let (host, configuration) = match arrived.restore(&means.registry) {
            Ok(restored) => restored,
            Err(error) => {
                let news = News::of_useless_state(self.group(), &error.to_string());
                means.news.tell(news);
                means.log.drop_chunks(self.group());
                self.checkpoints.refill_after_ns = means.now_ns + STREAM_USELESS_NS;
                return;
            }
        };

        self.switch(means, &incoming, &configuration);
        self.replace_host(means, host, configuration);
        self.checkpoints
            .on_restored(incoming.at.index, incoming.offer.bytes);
        self.checkpoints.is_versioned = self.machine.host.rules() > Rules::FIRST;
        self.touch(means);
    }

    /// Switches the core and the log.
    fn switch<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        incoming: &Incoming,
        configuration: &(Index, Configuration),
    ) {
        let (group, at) = (self.group(), incoming.at);
        let members = configuration.clone();
        let install = self.ask_core(means, |core, effects| core.install(at, members, effects));
        let (refill, write) = install;
        let pointer = CheckpointPointer {
            at,
            floor: at,
            stream_epoch: means.log.stream_epoch(group) + 1,
            first_origin: 0,
            stream_bytes: incoming.offer.bytes,
            chunks: incoming.offer.chunks,
            replica: self.identity.created().replica,
            tail: match refill {
                Refill::Keeps => Tail::Keep,
                Refill::Replaces => Tail::Cut,
            },
            stream_hash: incoming.offer.hash,
            live_hash: [0; 16],
            effect_chain: incoming.offer.effect_chain,
        };
        let in_force = configuration.0;
        let written = means.log.write_refill(group, &pointer, in_force, write);
        means.note(written);
        self.on_log_replaced();
    }
}
