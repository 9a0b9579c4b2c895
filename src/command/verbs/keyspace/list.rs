//! `margay keyspace list`: lists all keyspaces. A keyspace is a named set of Raft groups that run the same state
//! machine.

use super::report::ReportKeyspace;
use crate::cluster::Cluster;
use crate::terminal::{Console, Globals, Outcome, table};
use clap::Args;
use margay_engine::codes::Exit;
use margay_wire::admin::KeyspaceListRequest;
use serde::Serialize;

/// List all keyspaces
#[derive(Args, Debug)]
pub(super) struct List {}

/// The JSON output.
#[derive(Serialize)]
struct ListReport {
    /// The log index at which the list was read from the Raft group that stores the cluster's metadata.
    index: u64,
    keyspaces: Vec<ReportKeyspace>,
}

impl List {
    #[expect(
        clippy::unused_self,
        reason = "a verb without options is a verb all the same"
    )]
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let list = Cluster::of(globals).ask(&KeyspaceListRequest)?;
        let report = ListReport {
            index: list.index.number(),
            keyspaces: list.keyspaces.into_iter().map(Into::into).collect(),
        };
        console.result(&report, |report| {
            let rows = report.keyspaces.iter().map(|keyspace| {
                vec![
                    keyspace.name.clone(),
                    keyspace.machine.clone(),
                    keyspace.machine_version.to_string(),
                    keyspace.groups.len().to_string(),
                ]
            });
            table(&["KEYSPACE", "MACHINE", "VERSION", "GROUPS"], rows)
        });
        Ok(Exit::Done)
    }
}
