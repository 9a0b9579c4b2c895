//! Defines how a keyspace appears in the JSON output of `keyspace create`, `keyspace list` and `keyspace delete`.

use margay_wire::admin::Keyspace;
use serde::Serialize;

/// A keyspace, as it appears in JSON output.
#[derive(Serialize)]
pub(super) struct ReportKeyspace {
    pub(super) name: String,
    pub(super) machine: String,
    pub(super) machine_version: u32,
    pub(super) groups: Vec<u32>,
}

impl From<Keyspace> for ReportKeyspace {
    fn from(keyspace: Keyspace) -> Self {
        Self {
            name: keyspace.name,
            machine: keyspace.machine,
            machine_version: keyspace.machine_version,
            groups: keyspace.groups.iter().map(|group| group.number()).collect(),
        }
    }
}
