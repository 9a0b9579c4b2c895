//! Fetches and formats the memory and disk usage of each node, and how full each keyspace (a named set of Raft groups)
//! is.

use super::parallel::in_parallel;

use crate::terminal::rough_size;
use margay_client::operator::{Deadline, ask};
use margay_engine::limits::MEMORY_FULL_PERCENT;
use margay_engine::limits::MemoryUse;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{GroupUsage, Keyspace, Map, UsageReport, UsageRequest};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for the nodes' answers. A node that misses it is omitted, and does not make the subcommand fail.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of keyspaces whose sizes `margay status` prints.
const KEYSPACES_NAMED_MAX: usize = 5;

/// The usage reports of the nodes that answered.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    nodes: BTreeMap<NodeId, UsageReport>,
    /// For each reported group, the usage of its largest reported replica. Nodes do not report group 0 (the metadata
    /// group).
    groups: BTreeMap<GroupId, GroupUsage>,
}

/// The JSON output for the usage of a node.
#[derive(Debug, Serialize)]
pub(crate) struct NodeUsage {
    node: u16,
    memory_used_bytes: Option<u64>,
    memory_limit_bytes: Option<u64>,
    log_bytes: u64,
    /// How many more bytes the node's logs can take before they refuse commands.
    disk_room_bytes: Option<u64>,
}

/// The JSON output for the usage of a keyspace.
#[derive(Debug, Serialize)]
pub(crate) struct KeyspaceUsage {
    name: String,
    /// The total size of the keyspace's state, counting one replica of each reported group.
    state_bytes: u64,
    /// How full the keyspace's fullest group is, as a percentage of its state machine's limit.
    full_percent: Option<u16>,
}

/// How many more bytes of memory and of disk space a node can use before it counts as full.
#[derive(Clone, Copy, Debug)]
pub(super) struct FreeCapacity {
    pub(super) memory_bytes: u64,
    pub(super) disk_bytes: u64,
}

impl Usage {
    /// Asks all nodes of the cluster map for their usage.
    pub(crate) fn of_map(map: &Map) -> Self {
        Self::ask(
            &map.nodes
                .iter()
                .map(|it| (it.node, it.address.as_str()))
                .collect::<Vec<_>>(),
        )
    }

    /// Asks each node for its usage, at the address given with it.
    pub(super) fn ask(nodes: &[(NodeId, &str)]) -> Self {
        let answers = in_parallel(nodes, |(node, address)| {
            Some((
                *node,
                ask(address, &UsageRequest, Deadline::after(ASK_TIMEOUT)).ok()?,
            ))
        });
        Self::new(answers.into_iter().flatten().collect())
    }

    pub(super) fn new(nodes: BTreeMap<NodeId, UsageReport>) -> Self {
        let mut groups: BTreeMap<GroupId, GroupUsage> = BTreeMap::new();
        for replica in nodes.values().flat_map(|it| &it.groups) {
            let largest = groups.entry(replica.group).or_insert(*replica);
            if replica.state_bytes > largest.state_bytes {
                *largest = *replica;
            }
        }
        Self { nodes, groups }
    }

    pub(crate) fn group(&self, group: GroupId) -> Option<&GroupUsage> {
        self.groups.get(&group)
    }

    /// Returns whether the node has reported that it has the state of the group in its memory.
    pub(super) fn has_state(&self, node: NodeId, group: GroupId) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|it| it.groups.iter().any(|it| it.group == group))
    }

    /// Returns the free memory and disk space of a node. A resource that the node has not reported counts as unlimited.
    pub(super) fn free_capacity(&self, node: NodeId) -> FreeCapacity {
        let report = self.nodes.get(&node);
        let memory = report
            .and_then(|it| it.memory_bytes)
            .map(|(used, limit)| MemoryUse::new(used, limit));
        FreeCapacity {
            memory_bytes: memory.map_or(u64::MAX, |it| it.bytes_below(MEMORY_FULL_PERCENT)),
            disk_bytes: report.and_then(|it| it.disk_room_bytes).unwrap_or(u64::MAX),
        }
    }

    /// Returns the JSON output for each node that has answered.
    pub(crate) fn nodes(&self) -> Vec<NodeUsage> {
        let node = |(node, it): (&NodeId, &UsageReport)| NodeUsage {
            node: node.number(),
            memory_used_bytes: it.memory_bytes.map(|(used, _)| used),
            memory_limit_bytes: it.memory_bytes.map(|(_, limit)| limit),
            log_bytes: it.log_bytes,
            disk_room_bytes: it.disk_room_bytes,
        };
        self.nodes.iter().map(node).collect()
    }

    /// Returns the usage of a keyspace, or `None` if no node has reported any of its groups.
    pub(crate) fn keyspace(&self, keyspace: &Keyspace) -> Option<KeyspaceUsage> {
        let groups = || keyspace.groups.iter().filter_map(|it| self.group(*it));
        groups().next().map(|_| KeyspaceUsage {
            name: keyspace.name.clone(),
            state_bytes: groups().map(|it| it.state_bytes).sum(),
            full_percent: groups().filter_map(|it| it.percent).max(),
        })
    }

    /// Returns the JSON output for each keyspace in `map` whose usage is known.
    pub(crate) fn keyspaces(&self, map: &Map) -> Vec<KeyspaceUsage> {
        map.keyspaces
            .iter()
            .filter_map(|it| self.keyspace(it))
            .collect()
    }
}

impl NodeUsage {
    pub(crate) const fn node(&self) -> u16 {
        self.node
    }

    /// Formats the usage as in `node 1   memory 470 MiB of 512 MiB (91 %)   log 1.2 GiB, room for 30 GiB more`.
    pub(crate) fn line(&self) -> String {
        let memory = self
            .memory_used_bytes
            .zip(self.memory_limit_bytes)
            .map(|(used, limit)| {
                format!(
                    "   memory {} of {} ({} %)",
                    rough_size(used),
                    rough_size(limit),
                    used * 100 / limit.max(1)
                )
            });
        let free_text = self
            .disk_room_bytes
            .map(|it| format!(", room for {} more", rough_size(it)));
        format!(
            "node {}{}   log {}{}",
            self.node,
            memory.unwrap_or_default(),
            rough_size(self.log_bytes),
            free_text.unwrap_or_default()
        )
    }
}

impl KeyspaceUsage {
    /// Returns one line for each non-empty keyspace. Keyspaces that are more than half full come first, and otherwise
    /// larger ones come before smaller ones. After `KEYSPACES_NAMED_MAX` lines, a last line counts the remaining
    /// keyspaces.
    pub(crate) fn lines(all: &[Self]) -> Vec<String> {
        let mut non_empty: Vec<&Self> = all.iter().filter(|it| it.state_bytes > 0).collect();
        non_empty.sort_by_key(|it| std::cmp::Reverse((it.full_percent > Some(50), it.state_bytes)));
        let line = |it: &&Self| {
            format!(
                "keyspace {}   {}",
                it.name,
                size_text(it.state_bytes, it.full_percent)
            )
        };
        let mut lines: Vec<String> = non_empty
            .iter()
            .take(KEYSPACES_NAMED_MAX)
            .map(line)
            .collect();
        if let more @ 1.. = non_empty.len() - lines.len() {
            lines.push(format!("and {more} more: margay keyspace show NAME"));
        }
        lines
    }
}

/// Formats a size as in `62 MiB, 97 % of its limit`.
pub(crate) fn size_text(state_bytes: u64, percent: Option<u16>) -> String {
    rough_size(state_bytes)
        + &percent
            .map(|it| format!(", {it} % of its limit"))
            .unwrap_or_default()
}
