//! The state of a cluster. All nodes are asked, and their answers are combined.
//!
//! ```text
//!   survey ──> groups ──> reasons ──> overview      reports of the nodes, state of the groups, problems, summary
//! ```

mod backups;
pub(crate) mod changes;
mod choice;
mod client_failure;
mod fitting;
mod full_nodes;

mod group_number;
mod groups;
mod handle;
mod io;
pub(crate) mod keyspaces;
mod leader;
mod lines;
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
mod replacing;
mod restores;
mod rivals;
#[cfg(test)]
pub(crate) mod samples;
mod security;
pub(crate) mod service_state;
pub(crate) mod services;
mod survey;
mod timing;
mod unanswered;
mod usage;
mod warning;

pub(crate) use backups::{backup_line, last_backups};
pub(crate) use choice::{choose, demand_named, with_members};
pub(crate) use client_failure::{call_failure, client_failure};
pub(crate) use fitting::Needs;
pub(crate) use full_nodes::name_full_nodes;
pub(crate) use group_number::demand_known;
pub(crate) use groups::{GroupOverview, GroupSummary, MemberOverview};
pub(crate) use handle::Cluster;
pub(crate) use io::IoOverview;
pub(crate) use leader::ask_leader;
pub(crate) use lines::ask_on_line;
pub(crate) use logs::logs_of;
pub(crate) use machine_offers::MachineOffers;
pub(crate) use machine_types::{
    NodeTypes, flawed, flaws_of, machine_trouble, unfit_replicas, with_stop,
};
pub(crate) use map::read_map;
pub(crate) use named_node::{NamedNode, demand_one_machine, node_at, node_name, node_names};
pub(crate) use operator_failure::{Named, endpoint_failure, operator_failure};
pub(crate) use outage::{LossPolicy, Outage, lost_with_original, outage};
pub(crate) use overview::{NodeOverview, Overview, UNTOLD, leader_cell, member_word};
pub use page::describe_cluster;
pub(crate) use parallel::at_once;
pub(crate) use polling::{attempts, retry};
pub(crate) use reason::{Reason, reasons, rows};
pub(crate) use replacing::{Patience, ReplicaPlace};
pub(crate) use restores::groups_being_restored;
pub(crate) use security::{SecurityOverview, access_failure, caller_roles};
pub(crate) use survey::Survey;
pub(crate) use timing::TimingOverview;
pub(crate) use unanswered::Unanswered;
pub(crate) use usage::{KeyspaceUsage, NodeUsage, Usage, size_text};
pub(crate) use warning::Warning;
