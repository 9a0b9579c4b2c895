//! The state of a store, and how older versions of the machine wrote it: without its last fields.

use super::accounts::Accounts;
use super::grace::LeaseGrace;
use super::history::History;
use super::leases::LeaseTable;
use super::uploads::Uploads;
use super::versions::Versions;
use crate::shared_bytes::SharedBytes;
use margay_machine::{Arena, Decode, DecodeError, Encode, Sink, Stream, shared};
use serde::{Deserialize, Serialize};

/// The frozen state of a store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    pub(super) history: History,
    #[serde(with = "super::versions_encoding")]
    pub(super) versions: Versions,
    pub(super) leases: LeaseTable,
    pub(super) id: u64,
    /// The era of the last entry; `None` before the first.
    pub(super) era: Option<u32>,
    /// Whether the group had timers at the last entry. One of an old cluster gets them when its upgrade is finalized.
    pub(super) has_timers: bool,
    pub(super) listeners: shared::Map<u64, ()>,
    /// The ticket and the piece of each session.
    pub(super) staged: shared::Map<u64, (u64, SharedBytes)>,
    pub(super) added: Version3State,
    pub(super) grace: LeaseGrace,
}

/// What version 3 has added. Under older versions it stays empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Version3State {
    /// Queries are not told the version.
    pub(super) is_in_force: bool,
    pub(super) accounts: Accounts,
    pub(super) uploads: Uploads,
    /// The sessions for which the floor of the history stays where it is.
    pub(super) pins: shared::Map<u64, ()>,
    /// The size of the last write that found the store full, unless one has fitted since.
    pub(super) refused_bytes: u64,
    pub(super) arrival: PendingImport,
}

/// What an imported store has yet to do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PendingImport {
    /// The entry that opens the group does not raise the revision. Any later restore does.
    pub(super) keeps_revision: bool,
    /// The seconds that each lease has left. They begin with the first session: nobody could renew them before.
    pub(super) waiting: shared::Map<i64, u64>,
}

impl PendingImport {
    /// Returns whether there were any.
    pub(super) fn start_leases(&mut self, leases: &mut LeaseTable, now_ns: u64) -> bool {
        let waiting = core::mem::take(&mut self.waiting);
        for (id, seconds) in waiting.iter() {
            leases.set_remaining(*id, *seconds, now_ns);
        }
        !waiting.is_empty()
    }
}

impl State {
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
