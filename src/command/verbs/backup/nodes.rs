//! The nodes of a cluster, each with a connection that is kept for many requests.

use crate::cluster::{read_map, with_members};
use crate::terminal::Globals;
use margay_client::operator::{Deadline, Line, OperatorError, Question, keyspace_list, locate};
use margay_engine::codes::Failure;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{Keyspace, Map, NodeInfoRequest};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node has to say who it is, before others are asked.
const GREETING_TIME: Duration = Duration::from_secs(1);

/// A node that did not answer in time is passed over for this long. Otherwise each group would wait for it.
const SILENT_TIME: Duration = Duration::from_secs(2);

/// Is this keyspace known to be gone? Another one may have its name. A list without it proves nothing if it is from
/// before its creation.
pub(super) fn is_deleted(globals: &Globals, keyspace: &Keyspace) -> bool {
    let is_it = |it: &Keyspace| it.name == keyspace.name && it.created == keyspace.created;
    keyspace_list(&globals.addresses(), globals.timeout())
        .is_ok_and(|list| list.index >= keyspace.created && !list.keyspaces.iter().any(is_it))
}

/// See the module.
pub(super) struct Nodes {
    /// With all members as endpoints.
    pub(super) globals: Globals,
    pub(super) map: Map,
    addresses: BTreeMap<NodeId, String>,
    lines: BTreeMap<NodeId, Line>,
    silent: BTreeMap<NodeId, Deadline>,
}

impl Nodes {
    pub(super) fn find(globals: &Globals) -> Result<Self, Failure> {
        let globals = with_members(globals)?;
        let map = read_map(&globals)?;
        let addresses = locate(
            &globals.addresses(),
            &map.nodes,
            Deadline::after(globals.timeout()),
        );
        Ok(Self {
            globals,
            map,
            addresses,
            lines: BTreeMap::new(),
            silent: BTreeMap::new(),
        })
    }

    /// Reads the map again. If nobody has a newer one, the old one stays.
    pub(super) fn refresh(&mut self) {
        let read = read_map(&self.globals).ok();
        if let Some(map) =
            read.filter(|it| it.cluster == self.map.cluster && it.version >= self.map.version)
        {
            if map.nodes != self.map.nodes {
                let deadline = Deadline::after(self.globals.timeout());
                self.addresses = locate(&self.globals.addresses(), &map.nodes, deadline);
            }
            self.map = map;
        }
    }

    /// The members of a group, beginning with the one that is said to lead. None if the map does not have the group.
    pub(super) fn members(&self, group: GroupId) -> Vec<NodeId> {
        let Some(group) = self.map.group(group) else {
            return Vec::new();
        };
        let mut members = group.members.clone();
        members.sort_by_key(|node| group.leader.is_none_or(|leader| leader.node != *node));
        members
    }

    /// Asks a node once.
    pub(super) fn ask<Q: Question>(
        &mut self,
        node: NodeId,
        question: &Q,
    ) -> Result<Q::Answer, OperatorError> {
        let address = self
            .addresses
            .get(&node)
            .ok_or(OperatorError::NoAddress)?
            .clone();
        if self
            .silent
            .get(&node)
            .is_some_and(|until| until.left().is_some())
        {
            return Err(OperatorError::TimedOut { address });
        }
        let line = self
            .lines
            .remove(&node)
            .map_or_else(|| self.connect(node, address), Ok);
        let answer = line.and_then(|mut line| {
            let answer = line.ask(question, Deadline::after(self.globals.timeout()));
            if answer
                .as_ref()
                .err()
                .is_none_or(|it| it.refusal().is_some())
            {
                self.lines.insert(node, line);
            }
            answer
        });
        if let Err(OperatorError::TimedOut { .. }) = answer {
            self.silent.insert(node, Deadline::after(SILENT_TIME));
        }
        answer
    }

    /// A node of another cluster may have the address by now, and groups with the same numbers.
    fn connect(&self, node: NodeId, address: String) -> Result<Line, OperatorError> {
        let mut line = Line::to(address.clone());
        let patience = GREETING_TIME.max(self.globals.timeout() / 5);
        let info = line.ask(&NodeInfoRequest, Deadline::after(patience))?;
        let is_meant = self
            .map
            .node(node)
            .is_some_and(|it| it.incarnation == info.incarnation);
        is_meant
            .then_some(line)
            .ok_or(OperatorError::OtherCluster { address })
    }
}
