//! Supports transactions that are too long for one command, or whose results are too long for one output.
//!
//! A client sends the encoded transaction in pieces with `Upload`, runs it with `Uploaded`, and reads the remaining
//! results with `LaterSteps`. A *ticket* identifies the upload in these operations. A session has at most one upload.

use super::accounts::require;
use super::bounds::{DIRECT_STEPS_MAX, UPLOAD_BYTES_MAX};
use super::commands::Refused;
use crate::shared_bytes::{SharedBytes, whole};
use alloc::vec::Vec;
use core::borrow::Borrow;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// An upload that has not changed for this long is discarded when another session uploads a piece.
const ABANDONED_NS: u64 = 60_000_000_000;

/// The maximum number of step results in the answer to one [`LaterSteps`].
const PAGE_STEPS_MAX: usize = 65_536;

/// Appends a piece to the encoded [`Transaction`](super::Transaction) that this session is uploading. Returns the
/// ticket that identifies the upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Upload<'a>(
    /// The ticket of the upload to continue, or 0 to start a new upload. Starting discards the session's previous
    /// upload. With 0 and an empty piece, the previous upload is discarded and no new one starts.
    pub u64,
    /// The next bytes of the encoded transaction.
    #[serde(serialize_with = "whole")]
    pub &'a [u8],
);

/// Runs the transaction that was uploaded. Wrap this command in [`As`](super::As), which names the caller.
///
/// The output has at most [`DIRECT_STEPS_MAX`] step results. If it has exactly that many, read the remaining ones with
/// [`LaterSteps`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Uploaded(
    /// The ticket that `Upload` returned.
    pub u64,
    /// Whether the transaction may delete ranges of keys. If so, the leader checks that it has enough memory for that.
    pub bool,
);

/// Asks for a page of the step results ([`Committed::steps`](super::Committed::steps)) of an uploaded transaction. Send
/// it in the session of the upload. An empty answer means that there are no more results. The query is refused if the
/// output of `Uploaded` had fewer than `DIRECT_STEPS_MAX` results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct LaterSteps(
    /// The ticket that `Upload` returned.
    pub u64,
    /// The number of step results that the caller has already.
    pub u64,
);

/// The upload of one session. It holds the pieces until the transaction runs. Afterwards it is kept only if there are
/// at least `DIRECT_STEPS_MAX` step results, and then holds those.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Slot {
    ticket: u64,
    /// The time of the last change, by the group's replicated clock.
    changed_ns: u64,
    pieces: Vec<SharedBytes>,
    /// The results of all steps, four bytes each, after the transaction has run.
    steps: Option<SharedBytes>,
}

// The size of `Slot` counts towards `UPLOAD_BYTES_MAX`, so it must be the same on all replicas, whatever release they
// run.
const _: () = assert!(size_of::<Slot>() == 64);

impl Slot {
    /// Returns the size of this upload, as it counts towards `UPLOAD_BYTES_MAX`.
    fn bytes(&self) -> usize {
        let all = self.pieces.iter().chain(&self.steps);
        size_of::<Self>()
            + all
                .map(|it| size_of::<SharedBytes>() + bytes_of(it).len())
                .sum::<usize>()
    }
}

fn bytes_of(shared: &SharedBytes) -> &[u8] {
    shared.borrow()
}

/// The current upload of each session, by session id.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Uploads(shared::Map<u64, Slot>);

impl Uploads {
    pub(super) fn discard(&mut self, session: u64) {
        self.0.remove(&session);
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|(_, it)| it.bytes()).sum()
    }

    /// Appends a piece to the session's upload, and returns the ticket. `serial` uniquely numbers the current log
    /// entry, and becomes the ticket of a new upload. If the piece is refused, the session's upload is discarded.
    pub(super) fn append_piece(
        &mut self,
        session: u64,
        Upload(ticket, piece): Upload<'_>,
        (serial, now_ns): (u64, u64),
    ) -> Result<u64, Refused> {
        let existing = self
            .0
            .take(&session)
            .filter(|it| it.ticket == ticket && it.steps.is_none());
        let mut slot = match ticket {
            0 if piece.is_empty() => return Ok(0),
            0 => Slot {
                ticket: serial,
                ..Slot::default()
            },
            _ => existing.ok_or(Refused::NotStaged)?,
        };
        let abandoned = self
            .0
            .iter()
            .filter(|(_, it)| now_ns.saturating_sub(it.changed_ns) > ABANDONED_NS);
        for session in abandoned.map(|(session, _)| *session).collect::<Vec<_>>() {
            self.discard(session);
        }
        slot.pieces.push(piece.into());
        slot.changed_ns = now_ns;
        require(slot.bytes() <= UPLOAD_BYTES_MAX, Refused::TooLarge)?;
        require(
            slot.bytes() + self.bytes() <= UPLOAD_BYTES_MAX,
            Refused::NotStaged,
        )?;
        let ticket = slot.ticket;
        self.0.insert(session, slot);
        Ok(ticket)
    }

    /// Removes the session's upload, and returns its pieces joined together.
    pub(super) fn take(&mut self, session: u64, ticket: u64) -> Result<Vec<u8>, Refused> {
        let slot = self
            .0
            .take(&session)
            .filter(|it| it.ticket == ticket && it.steps.is_none());
        let pieces = slot.ok_or(Refused::NotStaged)?.pieces;
        Ok(pieces.iter().map(bytes_of).collect::<Vec<_>>().concat())
    }

    pub(super) fn later_steps(
        &self,
        session: u64,
        LaterSteps(ticket, from): LaterSteps,
    ) -> Result<Vec<u32>, Refused> {
        let steps = self
            .0
            .get(&session)
            .filter(|it| it.ticket == ticket)
            .and_then(|it| it.steps.as_ref());
        let all = bytes_of(steps.ok_or(Refused::NotStaged)?)
            .as_chunks()
            .0
            .iter();
        let remaining = all.skip(usize::try_from(from).unwrap_or(usize::MAX));
        Ok(remaining
            .take(PAGE_STEPS_MAX)
            .map(|it| u32::from_le_bytes(*it))
            .collect())
    }

    /// If `steps` has at least `DIRECT_STEPS_MAX` results, stores them all for `LaterSteps`, and then truncates `steps`
    /// to that length so that it fits into an output.
    pub(super) fn store_later_steps(
        &mut self,
        session: u64,
        (ticket, changed_ns): (u64, u64),
        steps: &mut Vec<u32>,
    ) {
        if steps.len() >= DIRECT_STEPS_MAX {
            let bytes: Vec<u8> = steps.iter().flat_map(|it| it.to_le_bytes()).collect();
            steps.truncate(DIRECT_STEPS_MAX);
            let (pieces, steps) = (Vec::new(), Some(bytes.as_slice().into()));
            self.0.insert(
                session,
                Slot {
                    ticket,
                    changed_ns,
                    pieces,
                    steps,
                },
            );
        }
    }
}
