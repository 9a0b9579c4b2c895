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
    /// The *era* of the last applied entry, or `None` before the first entry. The era is a number that rises when the
    /// Raft group's log indexes may repeat, as after a restore from a backup.
    pub(super) era: Option<u32>,
    /// Whether the machine could set timers when it applied the last entry. In a cluster that began with an old
    /// release, timers become available when the upgrade is finalized.
    pub(super) has_timers: bool,
    /// The sessions that are notified of each new revision by a `Moved` event.
    pub(super) listeners: shared::Map<u64, ()>,
    /// The partly sent transaction of each session: the ticket that its `Stage` command returned, and the first piece
    /// of the encoded transaction.
    pub(super) staged: shared::Map<u64, (u64, SharedBytes)>,
    /// The state that version 3 of the machine added.
    pub(super) added: Version3State,
    /// The state that version 4 added. It keeps leases from expiring while the proxies that serve etcd clients are
    /// down.
    pub(super) grace: LeaseGrace,
}

/// The state that version 3 of the machine added. Under older versions it stays empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Version3State {
    /// Whether the machine runs at version 3 or later. This is stored because queries have no access to the version.
    /// Each command, timer and session change updates it. `raise` sets it at any upgrade, without checking the version.
    pub(super) is_in_force: bool,
    pub(super) accounts: Accounts,
    pub(super) uploads: Uploads,
    /// The sessions that have *pinned* the history. A pin delays the freeing of compacted changes.
    pub(super) pins: shared::Map<u64, ()>,
    /// The size of the last write that was refused because the store was full. The status reports a full store while a
    /// write of this size would not fit. Reset to 0 when a later write fits, or when an operator clears that alarm.
    pub(super) refused_bytes: u64,
    /// The parts of an import that have not taken effect yet.
    pub(super) arrival: PendingImport,
}

/// The parts of an import that take effect only when the imported store goes into service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PendingImport {
    /// Whether the store keeps its imported revision when it opens for clients. An import is loaded like a backup, and
    /// restoring a backup normally makes the revision jump ahead. The flag is cleared on opening, so that it does not
    /// affect a later restore.
    pub(super) keeps_revision: bool,
    /// The remaining seconds of each imported lease, by lease id. The countdown starts when the first session opens,
    /// because no client could renew the lease before that.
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
