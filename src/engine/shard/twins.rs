//! One node, one process: which of two processes with the same data directory a shard lets in.
//!
//! ```text
//!   hello ─┬─ fewer moves than a directory has confirmed ─────> refused for good
//!          ├─ another life, while the link to the node answers ─> refused; a restarted node is let in a little later
//!          └─ otherwise ───────────────────────────────────────> let in; another life than the last is reminded
//! ```
//!
//! A refused hello fences nothing, so copies of all nodes cannot stop the originals. A process that returns after
//! another has acted in its name was never restarted, and asks nobody. So each life that a shard meets is told what its
//! members remember, and is fenced like an older disk if that is more than it has.
//!
//! Not done: two copies that no node sees together cannot be told apart.

use crate::codes::Code;
use crate::shard::context::ShardContext;
use crate::shard::health::{News, reason};
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use margay_types::mutant::{self, Mutant};
use margay_types::{NodeId, ProcessLife};
use margay_wire::AnyCode;
use margay_wire::admin::HealthReason;
use std::collections::BTreeMap;

/// How long `health` names a twin after its last hello, in ticks.
const NAMED_TICKS: u64 = 500;

/// The processes of peers that a shard has met.
#[derive(Debug, Default)]
pub(crate) struct Twins {
    peers: BTreeMap<PeerId, Admitted>,
    refused: BTreeMap<NodeId, Refused>,
}

/// The process that was let in last as one peer.
#[derive(Debug, Default)]
struct Admitted {
    life: Option<ProcessLife>,
    /// It is another one than before, and was not reminded yet.
    has_changed: bool,
    /// The moves that its directory had confirmed at its hello.
    move_count: u32,
}

/// The process of a node that was refused last.
#[derive(Debug)]
struct Refused {
    life: ProcessLife,
    first_tick: u64,
    last_tick: u64,
    /// What operators are told. `None` while it may be the node itself, after a restart.
    text: Option<String>,
}

impl Twins {
    /// Decides on the hello of a peer that is otherwise welcome.
    ///
    /// # Errors
    /// The code of its refusal.
    pub(crate) fn judge<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        life: ProcessLife,
        move_count: u32,
    ) -> Result<(), AnyCode> {
        let node = peer.node;
        if move_count < context.nodes.confirmed_moves(node) {
            let text = format!(
                "a data directory from which node {node} was moved away was started, and is refused"
            );
            self.refuse(context, node, life, |_| Some(text));
            return Err(AnyCode::MovedAway);
        }
        let admitted = self.peers.entry(peer).or_default();
        let patience_ticks = u64::from(context.timing.options().election_ticks_max.number());
        if let Some(heard_tick) = context.peers.heard_on(peer)
            && context.alarms.tick() < heard_tick + patience_ticks
            && admitted.life.is_some_and(|it| it != life)
            && !mutant::is(Mutant::TwinAdmitted)
        {
            // The last beats of a process may arrive after its end, but not for so long.
            let are_two = |first_tick| heard_tick > first_tick + patience_ticks;
            let text = || {
                format!("two processes run as node {node}; the one that connected first is kept")
            };
            self.refuse(context, node, life, |first_tick| {
                are_two(first_tick).then(text)
            });
            return Err(AnyCode::TwinConnected);
        }
        admitted.move_count = move_count;
        admitted.has_changed |= admitted.life.replace(life) != Some(life);
        Ok(())
    }

    /// Notes a refusal. `text` gets the tick of the first one of this life.
    fn refuse<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        life: ProcessLife,
        text: impl FnOnce(u64) -> Option<String>,
    ) {
        let last_tick = context.alarms.tick();
        let before = self.refused.remove(&node).filter(|it| it.life == life);
        let (first_tick, told) = before.map_or((last_tick, None), |it| (it.first_tick, it.text));
        let text = told.or_else(|| {
            let text = text(first_tick)?;
            context.news.tell(News {
                code: Code::TwinRefused,
                group: None,
                text: text.clone(),
            });
            Some(text)
        });
        self.refused.insert(
            node,
            Refused {
                life,
                first_tick,
                last_tick,
                text,
            },
        );
    }

    /// A peer is up. Returns whether it is another process than the last one here, which may have acted in its name.
    pub(crate) fn take_change_of_life(&mut self, peer: PeerId) -> bool {
        self.peers
            .get_mut(&peer)
            .is_some_and(|it| std::mem::take(&mut it.has_changed))
    }

    /// The connected peers whose directories lack a move that was confirmed after their hellos. The moved one is among
    /// them, and shows its new count when it connects again.
    pub(crate) fn moved_away<S: Seams>(&self, context: &ShardContext<S>) -> Vec<PeerId> {
        let is_behind = |peer: &PeerId, admitted: &Admitted| {
            admitted.move_count < context.nodes.confirmed_moves(peer.node)
                && context.peers.heard_on(*peer).is_some()
        };
        let behind = self
            .peers
            .iter()
            .filter(|(peer, admitted)| is_behind(peer, admitted));
        behind.map(|(peer, _)| *peer).collect()
    }

    /// The twins that still knock.
    pub(crate) fn reasons<S: Seams>(&self, context: &ShardContext<S>) -> Vec<HealthReason> {
        let recent = self
            .refused
            .values()
            .filter(|it| context.alarms.tick() < it.last_tick + NAMED_TICKS);
        let texts = recent.filter_map(|it| it.text.clone());
        texts
            .map(|text| reason(context.facts.shard, Code::TwinRefused, None, text))
            .collect()
    }
}
