//! Implements the operations for a transaction that is too long for one command. `Upload` adds a piece of it,
//! `Uploaded` runs it, and `LaterSteps` reads the step results that did not fit into the output. The wrapper `As` names
//! the caller whose rights are checked.
//!
//! The module `uploads` defines these three operations, and stores the pieces and the results.

use super::auth::As;
use super::commands::{Committed, Refused, Transaction};
use super::machine::{COMMITTED_BYTES_MAX, Kv, SMALL_OUTPUT_BYTES, session_of};
use super::space_policy::DELETION_BYTES;
use super::transaction_commands::ENCODED_STEP_BYTES;
use super::uploads::{LaterSteps, Upload, Uploaded};
use alloc::vec::Vec;
use margay_machine::{Answer, Apply, Commit, Context, Decode, SessionId, Shortage, View};

impl Apply<Upload<'_>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;

    fn needs_room(&self, Upload(_, piece): &Upload<'_>, _: Shortage) -> bool {
        !piece.is_empty()
    }

    fn changed_items(&self, Upload(_, piece): &Upload<'_>) -> usize {
        piece.len() / ENCODED_STEP_BYTES
    }

    fn apply(&mut self, commit: Commit<Upload<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let serial_and_time = (context.serial(), commit.time.number());
            kv.state.added.uploads.append_piece(
                session_of(&commit),
                commit.command,
                serial_and_time,
            )
        })
    }
}

impl Apply<As<'_, Uploaded>> for Kv {
    type Output = Result<Committed, Refused>;
    const OUTPUT_BYTES_MAX: usize = COMMITTED_BYTES_MAX;
    const SINCE: u32 = 3;

    /// Estimates the memory from all stored uploads. If the transaction deletes ranges, assumes that it deletes every
    /// key.
    fn growth_bytes(&self, &As(_, Uploaded(_, deletes_ranges)): &As<'_, Uploaded>) -> usize {
        let deleted_keys_max = self.state.versions.live.len() * usize::from(deletes_ranges);
        self.state.added.uploads.bytes() + deleted_keys_max * DELETION_BYTES
    }

    fn apply(
        &mut self,
        commit: Commit<As<'_, Uploaded>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let (As(caller, Uploaded(ticket, _)), session) = (commit.command, session_of(&commit));
            let bytes = match kv.paused.upload_bytes.take() {
                Some(bytes) => bytes,
                None => kv.state.added.uploads.take(session, ticket)?,
            };
            let transaction = Transaction::decode(&bytes).map_err(|_| Refused::NotStaged)?;
            let mut committed = kv.commit_as(caller, &transaction, context);
            if kv.paused.has_work() {
                kv.paused.upload_bytes = Some(bytes);
            } else if let Ok(Committed { steps, .. }) = &mut committed {
                kv.state.added.uploads.store_later_steps(
                    session,
                    (ticket, commit.time.number()),
                    steps,
                );
            }
            committed
        })
    }
}

impl Answer<LaterSteps> for Kv {
    type Output<'a> = Result<Vec<u32>, Refused>;

    fn answer(&self, query: LaterSteps, view: &View) -> Result<Vec<u32>, Refused> {
        self.state
            .added
            .uploads
            .later_steps(view.session.map_or(0, SessionId::number), query)
    }
}
