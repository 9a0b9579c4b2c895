//! Switches a replica to a state that arrived: core, log and machine together, in one turn.

use crate::limits::STREAM_USELESS_NS;
use crate::shard::checkpoint::incoming::Incoming;
use crate::shard::context::Means;
use crate::shard::divergence::Told;
use crate::shard::group::Hosted;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::Loading;
use crate::storage::payload::{CheckpointPointer, Tail};
use margay_machine::Host;
use margay_raft::{Applies, Configuration, Refill, Role};
use margay_types::{Index, Rules};

impl Hosted {
    /// Installs the state that was read. During an election, and while entries for the old machine are being read, it
    /// waits for the next look.
    pub(crate) fn try_install<S: Seams>(&mut self, means: &mut Means<S>) {
        if self.replica.is_leader() {
            // It would keep the place of the leader's own checkpoints.
            return self.drop_incoming(means);
        }
        if self.loading != Loading::No || self.replica.role() != Role::Follower {
            return;
        }
        let Some((incoming, arrived)) = self.take_arrived(means) else {
            return;
        };
        let host = match arrived.host.restore(&means.registry) {
            Ok(host) => host,
            Err(error) => {
                let news = News::of_useless_state(self.group(), &error.to_string());
                means.news.tell(news);
                means.log.drop_chunks(self.group());
                self.refill_after_ns = means.now_ns + STREAM_USELESS_NS;
                return;
            }
        };
        let configuration = arrived.opening.configuration;
        self.switch(means, &incoming, &configuration);
        self.replace_host(means, host, configuration);
        self.checkpoints
            .on_restored(incoming.at.index, incoming.offer.bytes);
        self.checkpoints.is_versioned = self.host.rules() > Rules::FIRST;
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
            replica: self.identity.created.replica,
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
        self.stored_last = self.replica.last_index();
    }

    /// Goes on with another host, which has not stopped.
    pub(crate) fn replace_host<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        host: Host,
        configuration: (Index, Configuration),
    ) {
        self.log_time_max = self.log_time_max.max(host.log_time());
        let bytes_before = self.state_bytes();
        let before = std::mem::replace(&mut self.host, host);
        let is_open = |session| self.host.session(session).is_some();
        means.attachments.keep_open(self.identity.group, is_open);
        self.look_at_listeners();
        let applied = self.host.applied_index();
        for callback in self.skips.found.iter().filter(|it| it.index() > applied) {
            self.host.announce_skip(*callback);
        }
        self.applied_configuration = configuration;
        self.loaded = None;
        self.told = Told::default();
        self.is_outvoted = false;
        self.slow = None;
        self.stopped = None;
        self.needs_newer_state = false;
        self.replica.set_applies(Applies::Yes);
        self.bytes_since_checkpoint = 0;
        self.checkpoints.is_due_after_skip = false;
        self.has_house_changed = true;
        means.drop_apart(before, bytes_before);
    }
}
