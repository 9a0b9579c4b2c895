//! Asks many groups at once: all nodes in parallel, each over one connection, with one request for each shard.

use super::nodes::{Nodes, Place, SILENT_TIME};
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::admin::backup::{HoldAction, HoldAnswer, HoldStep};
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::thread;

/// The groups that each node is asked about.
pub(super) type Questions = BTreeMap<NodeId, Vec<GroupId>>;

/// What one shard has said about these groups, or why a node has not said all.
pub(super) struct Reply {
    pub(super) node: NodeId,
    pub(super) groups: Vec<GroupId>,
    pub(super) answer: Result<HoldAnswer, OperatorError>,
}

/// The connections for the steps of holds.
#[derive(Default)]
pub(super) struct Shards(BTreeMap<NodeId, Contact>);

struct Contact {
    place: Place,
    /// With the number of shards of the node.
    line: Option<(Line, u16)>,
    /// A node that did not answer in time is passed over until then.
    silent: Option<Deadline>,
}

impl Shards {
    /// Learns where the nodes of the map are.
    pub(super) fn follow(&mut self, nodes: &Nodes) {
        for node in nodes.map.nodes.iter().map(|it| it.node) {
            let is_new = |place: &Place| self.0.get(&node).is_none_or(|it| it.place != *place);
            if let Some(place) = nodes.place(node).filter(is_new) {
                self.0.insert(
                    node,
                    Contact {
                        place,
                        line: None,
                        silent: None,
                    },
                );
            }
        }
    }

    /// Asks each node once about its groups.
    pub(super) fn ask(
        &mut self,
        run: u64,
        action: HoldAction,
        questions: &Questions,
    ) -> Vec<Reply> {
        let unknown = questions
            .iter()
            .filter(|(node, _)| !self.0.contains_key(node));
        let unknown = unknown.map(|(node, groups)| Reply {
            node: *node,
            groups: groups.clone(),
            answer: Err(OperatorError::NoAddress),
        });
        let mut replies: Vec<Reply> = unknown.collect();
        thread::scope(|scope| {
            let asked = self.0.iter_mut().filter_map(|(node, contact)| {
                let groups = questions.get(node)?;
                Some(scope.spawn(move || contact.ask(*node, run, action, groups)))
            });
            for asked in asked.collect::<Vec<_>>() {
                replies.extend(asked.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
        });
        replies
    }
}

impl Contact {
    fn ask(
        &mut self,
        node: NodeId,
        run: u64,
        action: HoldAction,
        groups: &[GroupId],
    ) -> Vec<Reply> {
        let (mut line, shard_count) = match self.take_line() {
            Ok(line) => line,
            Err(error) => return vec![self.reply(node, groups.to_vec(), Err(error))],
        };
        let mut by_shard: BTreeMap<ShardId, Vec<GroupId>> = BTreeMap::new();
        for group in groups {
            by_shard
                .entry(group.shard(shard_count))
                .or_default()
                .push(*group);
        }
        let mut replies = Vec::new();
        for groups in by_shard.into_values() {
            let step = HoldStep::new(run, action, groups);
            let answer = line.ask(&step, Deadline::after(self.place.patience));
            let is_lost = answer.as_ref().is_err_and(|it| it.refusal().is_none());
            replies.push(self.reply(node, step.groups, answer));
            if is_lost {
                return replies;
            }
        }
        self.line = Some((line, shard_count));
        replies
    }

    fn take_line(&mut self) -> Result<(Line, u16), OperatorError> {
        if self.silent.is_some_and(|until| until.left().is_some()) {
            let address = self.place.address.clone();
            return Err(OperatorError::TimedOut { address });
        }
        self.silent = None;
        let connect = || self.place.connect().map(|(line, info)| (line, info.shards));
        self.line.take().map_or_else(connect, Ok)
    }

    fn reply(
        &mut self,
        node: NodeId,
        groups: Vec<GroupId>,
        answer: Result<HoldAnswer, OperatorError>,
    ) -> Reply {
        if let Err(OperatorError::TimedOut { .. }) = answer {
            self.silent.get_or_insert(Deadline::after(SILENT_TIME));
        }
        Reply {
            node,
            groups,
            answer,
        }
    }
}
