//! The code that subcommands share to talk to a running cluster: it sends requests, converts errors for the user, and
//! determines the state of the cluster.
//!
//! A node reports only on its own replicas. The state of the cluster is therefore assembled in four steps:
//!
//! * `snapshot` collects the reports of all nodes.
//! * `groups` derives the state of each Raft group from these reports.
//! * `reason` finds the problems.
//! * `overview` summarizes the nodes, the groups and the problems.

mod backups;
mod capacity_needs;
pub(crate) mod changes;
mod client_failure;
mod cluster_choice;
mod full_nodes;

mod background;
mod connection_pool;
mod group_number;
mod groups;
mod handle;
mod history_conflicts;
mod io;
pub(crate) mod keyspaces;
mod leader;
mod leader_error;
mod load;
mod logs;
mod machine_offers;
mod machine_types;
mod map;
mod named_node;
pub(crate) mod node_tables;
mod operator_failure;
mod outage;
mod overview;
mod page;
mod parallel;
mod polling;
mod reason;
mod redundancy;
mod replica_replacement;
mod restores;
#[cfg(test)]
pub(crate) mod samples;
mod security;
pub(crate) mod service_state;
pub(crate) mod services;
mod snapshot;
mod timing;
mod usage;
mod warning;

pub(crate) use background::BackgroundOverview;
pub(crate) use backups::{backup_line, last_backups};
pub(crate) use capacity_needs::CapacityNeeds;
pub(crate) use client_failure::{call_failure, client_failure};
pub(crate) use cluster_choice::{require_expected_cluster, select_cluster, with_fallback_nodes};
pub(crate) use connection_pool::ask_pooled;
pub(crate) use full_nodes::with_full_nodes;
pub(crate) use group_number::require_known_group;
pub(crate) use groups::{GroupOverview, GroupSummary, MemberOverview};
pub(crate) use handle::Cluster;
pub(crate) use io::IoOverview;
pub(crate) use leader::{ask_leader, leaderless_failure};
pub(crate) use leader_error::LeaderError;
pub(crate) use load::LoadOverview;
pub(crate) use logs::logs_of;
pub(crate) use machine_offers::MachineOffers;
pub(crate) use machine_types::{
    NodeTypes, flaws_failure, flaws_of, incompatible_replicas, machine_trouble, with_stop_reason,
};
pub(crate) use map::read_map;
pub(crate) use named_node::{
    NamedNode, node_label, node_name, node_names, reject_wildcard_address,
};
pub(crate) use operator_failure::{AddressSource, endpoint_failure, operator_failure};
pub(crate) use outage::{LossPolicy, Outage, copy_data_loss, find_outages};
pub(crate) use overview::{NodeOverview, Overview, UNKNOWN_CELL, leader_cell, member_label};
pub use page::describe_cluster;
pub(crate) use parallel::in_parallel;
pub(crate) use polling::{attempts, retry};
pub(crate) use reason::{Reason, reasons, rows};
pub(crate) use replica_replacement::{ReplaceTarget, ReplaceTimeouts};
pub(crate) use restores::{LeaderlessGroups, groups_being_restored};
pub(crate) use security::{SecurityOverview, follow_roles};
pub(crate) use snapshot::ClusterSnapshot;
pub(crate) use timing::TimingOverview;
pub(crate) use usage::{KeyspaceUsage, NodeUsage, Usage, size_text};
pub(crate) use warning::Warning;
