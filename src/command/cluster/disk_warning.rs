//! Nodes whose writes are known not to be durable. They serve, so this is no reason of `health`: a cluster for tests
//! may live in memory.

use super::survey::Survey;
use margay_engine::codes::Code;
use margay_wire::admin::{Durability, IoSettings, MapNode};
use serde::Serialize;
use std::fmt;

/// A node that would lose answered commands with its power.
#[derive(Debug, Serialize)]
pub(crate) struct DiskWarning {
    code: u16,
    title: &'static str,
    node: u16,
    address: String,
}

impl DiskWarning {
    /// Those of all nodes that answer.
    pub(super) fn all(survey: &Survey) -> Vec<Self> {
        let warning = |node: &MapNode| {
            let shard = survey.status(node.node)?.shards.first()?;
            let code = match shard.durability {
                Durability::Memory => Code::DataInMemory,
                Durability::Unproven if shard.io.sync == IoSettings::WITHOUT_FLUSHES => {
                    Code::NoFlushes
                }
                Durability::Unproven | Durability::Proven => return None,
            };
            Some(Self {
                code: code.number(),
                title: code.title(),
                node: node.node.number(),
                address: node.address.clone(),
            })
        };
        survey.map.nodes.iter().filter_map(warning).collect()
    }
}

impl fmt::Display for DiskWarning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "warning: M{} node {} ({}): {}",
            self.code, self.node, self.address, self.title
        )
    }
}
