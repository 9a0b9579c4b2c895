//! Defines the state of a `kv` store that goes into a checkpoint. Also reads and writes the encodings of older versions
//! of the machine, which lack the last fields.

use super::accounts::Accounts;
use super::grace::LeaseGrace;
use super::history::History;
use super::leases::LeaseTable;
use super::uploads::Uploads;
use super::versions::Versions;
use crate::shared_bytes::SharedBytes;
use margay_machine::{Arena, Decode, DecodeError, Encode, Sink, Stream, shared};
use serde::{Deserialize, Serialize};

/// The state of a `kv` store, as a checkpoint contains it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    pub(super) history: History,
    #[serde(with = "super::versions_encoding")]
    pub(super) versions: Versions,
    pub(super) leases: LeaseTable,
    /// The id of the store, which clients see in its status.
    pub(super) id: u64,
    /// The *era* of the last applied entry, or `None` before the first entry. A group begins a new era when its log
    /// indexes may have gone back, as after a restore.
    pub(super) era: Option<u32>,
    /// Whether the group supported timers at the last applied entry. A group of an old cluster gets timers when the
    /// cluster's upgrade is finalized.
    pub(super) has_timers: bool,
    /// The sessions that receive `Moved` events.
    pub(super) listeners: shared::Map<u64, ()>,
    /// The pending `Stage` command of each session: the ticket that it returned, and the first piece of a transaction.
    pub(super) staged: shared::Map<u64, (u64, SharedBytes)>,
    /// The state that version 3 of the machine added.
    pub(super) added: Version3State,
    /// The state that version 4 added, with which leases outlast an outage of the etcd proxies.
    pub(super) grace: LeaseGrace,
}

/// The state that version 3 of the machine added. Under older versions it stays empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Version3State {
    /// Whether the group runs at least version 3. This is stored because queries have no access to the version.
    pub(super) is_in_force: bool,
    pub(super) accounts: Accounts,
    pub(super) uploads: Uploads,
    /// The sessions that have pinned the history, so that compacted changes are not freed yet.
    pub(super) pins: shared::Map<u64, ()>,
    /// The size of the last write that was refused because the store was full. It is 0 if a write has fitted since, or
    /// if the alarm was cleared.
    pub(super) refused_bytes: u64,
    /// The parts of an import that have not taken effect yet.
    pub(super) arrival: PendingImport,
}

/// The parts of an import that take effect only when the imported store goes into service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PendingImport {
    /// Whether the entry that opens the group for clients leaves the revision unchanged. Any later restore raises the
    /// revision as usual.
    pub(super) keeps_revision: bool,
    /// The seconds that each imported lease has left. The countdown starts when the first session opens, because no
    /// client could renew the lease before that.
    pub(super) waiting: shared::Map<i64, u64>,
}

impl PendingImport {
    /// Starts the countdown of the imported leases. Returns whether there were any.
    pub(super) fn start_leases(&mut self, leases: &mut LeaseTable, now_ns: u64) -> bool {
        let waiting = core::mem::take(&mut self.waiting);
        for (id, seconds) in waiting.iter() {
            leases.set_remaining(*id, *seconds, now_ns);
        }
        !waiting.is_empty()
    }
}

impl State {
    /// Writes the encoding of an older `version` of the machine.
    pub(super) fn write_old(&self, version: u32, sink: &mut dyn Sink) {
        let Self {
            history,
            versions,
            leases,
            id,
            era,
            has_timers,
            listeners,
            staged,
            added,
            grace: _,
        } = self;
        (
            history, versions, leases, id, era, has_timers, listeners, staged,
        )
            .encode_to(sink);
        if version >= 3 {
            added.encode_to(sink);
        }
    }

    /// Reads the encoding of an older `version` of the machine. The fields that it lacks get their defaults.
    pub(super) fn read_old(version: u32, bytes: &mut Stream) -> Result<Self, DecodeError> {
        let arena = Arena::default();
        let (first, added) = match version {
            ..3 => (
                Decode::decode_from(bytes, &arena)?,
                Version3State::default(),
            ),
            3.. => Decode::decode_from(bytes, &arena)?,
        };
        let (history, versions, leases, id, era, has_timers, listeners, staged) = first;
        Ok(Self {
            history,
            versions,
            leases,
            id,
            era,
            has_timers,
            listeners,
            staged,
            added,
            grace: LeaseGrace::default(),
        })
    }
}
