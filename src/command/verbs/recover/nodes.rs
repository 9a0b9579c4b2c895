//! The nodes that answer, and the groups of which they have replicas.

use crate::codes::{Code, Failure};
use crate::command::cluster::{Named, at_once, operator_failure};
use crate::command::terminal::Globals;
use margay_client::operator::{Deadline, ask, ask_cluster};
use margay_types::GroupId;
use margay_wire::admin::{Map, MapRequest, NodeInfoRequest, StatusRequest};
use std::collections::BTreeSet;

/// Groups of one page of a status.
const GROUPS_PER_PAGE: u32 = 1_024;

/// The nodes that answer.
#[derive(Debug)]
pub(super) struct Nodes {
    pub(super) addresses: Vec<String>,
    /// What the cluster knows, if a node tells it.
    pub(super) map: Option<Map>,
}

impl Nodes {
    /// Those of `--endpoints`. If group 0 has a leader, also those that it knows.
    ///
    /// # Errors
    /// If no node answers.
    pub(super) fn of(globals: &Globals) -> Result<Self, Failure> {
        let deadline = Deadline::after(globals.timeout());
        let mut addresses = globals.addresses();
        let map = ask_cluster(&addresses, &MapRequest, deadline.share(4)).ok();
        if let Some(map) = &map {
            addresses = map.nodes.iter().map(|node| node.address.clone()).collect();
        }
        let reach = deadline.share(2);
        let answers = at_once(&addresses, |address| ask(address, &NodeInfoRequest, reach));
        let (mut up, mut last_error) = (Vec::new(), None);
        for (address, answer) in addresses.into_iter().zip(answers) {
            match answer {
                Ok(_) => up.push(address),
                Err(error) => last_error = Some(error),
            }
        }
        match last_error {
            Some(error) if up.is_empty() => Err(operator_failure(error, Named::WithEndpoints)),
            Some(_) | None => Ok(Self { addresses: up, map }),
        }
    }

    /// All groups that the cluster knows, or of which some node has a replica, damaged ones included.
    ///
    /// # Errors
    /// If a node does not answer any more.
    pub(super) fn groups(&self, deadline: Deadline) -> Result<Vec<GroupId>, Failure> {
        let known = self.map.iter().flat_map(|map| &map.groups);
        let mut groups: BTreeSet<GroupId> = known.map(|group| group.group).collect();
        for address in &self.addresses {
            let mut from = Some(GroupId::SYSTEM);
            while let Some(from_group) = from {
                let asked = StatusRequest {
                    from_group,
                    groups_max: GROUPS_PER_PAGE,
                };
                let status = ask(address, &asked, deadline)
                    .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
                groups.extend(status.groups.iter().map(|group| group.group));
                let damaged = status.health.iter();
                let damaged = damaged.filter(|it| it.code == Code::DamagedReplica.number());
                groups.extend(damaged.filter_map(|reason| reason.group));
                from = status.more_from;
            }
        }
        Ok(groups.into_iter().collect())
    }
}
