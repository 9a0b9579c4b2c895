//! Runs the transactions of the `kv` machine, and implements the commands for a transaction that names no caller. `Txn`
//! carries a whole transaction. A larger one is sent in two pieces: `Stage` stores the first, and `Staged` brings the
//! rest and runs it. The file also estimates the memory that range deletions need, so that the leader can decide
//! whether to accept a transaction.
//!
//! A long transaction runs in slices. Between two slices, `apply` can *pause*: it saves its progress, returns, and is
//! called again for the same log entry.

use super::bounds::{KEYS_AT_ONCE_MAX, STAGED_MAX};
use super::commands::{Committed, Refused, Stage, Staged, Step, Txn};
use super::keys::Keys;
use super::machine::{
    COMMITTED_BYTES_MAX, Kv, PAUSED, RECLAIMED_AT_ONCE, SMALL_OUTPUT_BYTES, session_of,
};
use super::space_policy::{DELETION_BYTES, must_compact_first};
use super::state::State;
use super::transaction::{Bounds, SLICE_KEYS, TransactionRun};
use alloc::boxed::Box;
use core::borrow::Borrow;
use margay_machine::{Apply, Commit, Context, Decode, Shortage};

impl Kv {
    /// Returns which branches a transaction would take, without changing anything. This serves queries, which cannot
    /// pause, so the strict limits of `Bounds::PLAIN` apply.
    pub(super) fn dry_run(&self, txn: &Txn<'_>) -> Result<Committed, Refused> {
        let revision = self.state.history.revision();
        let mut run = TransactionRun::new(txn, Bounds::PLAIN, revision)?;
        run.plan(&self.state, txn, &mut { usize::MAX })?;
        self.check_capacity(run.needed_bytes())?;
        Ok(run.into_output(revision))
    }

    /// Runs a transaction, or resumes it after a pause. If it pauses, the result is the placeholder error `PAUSED`,
    /// which no client sees.
    pub(super) fn commit(
        &mut self,
        txn: &Txn<'_>,
        bounds: Bounds,
        context: &mut Context<Self>,
    ) -> Result<Committed, Refused> {
        let mut run = match self.paused.transaction.take() {
            Some(run) => *run,
            None => TransactionRun::new(txn, bounds, self.state.history.revision())?,
        };
        while !self.run_slice(&mut run, txn, context.version())? {
            if context.pause() {
                self.paused.transaction = Some(Box::new(run));
                return Err(PAUSED);
            }
        }
        let State {
            history, versions, ..
        } = &mut self.state;
        if run.has_changes() {
            history.advance_revision();
        }
        let committed = run.into_output(history.revision());
        // Free some compacted history, in proportion to the changes just made, so that freeing keeps pace with the
        // writers.
        versions.reclaim(
            history.floor(),
            (2 * committed.changes as usize).min(RECLAIMED_AT_ONCE),
        );
        Ok(committed)
    }

    /// Runs one slice of a transaction. Returns whether the transaction has made all its changes.
    fn run_slice(
        &mut self,
        run: &mut TransactionRun,
        txn: &Txn<'_>,
        version: u32,
    ) -> Result<bool, Refused> {
        // The transaction is decoded again after each pause. A long transaction gets larger slices, so that decoding
        // does not take most of the time.
        let fuel = &mut SLICE_KEYS.max(txn.steps.len() / 16);
        if !run.plan(&self.state, txn, fuel)? {
            return Ok(false);
        }
        if !run.has_begun()
            && let Err(refusal) = self.admit_write(run.needed_bytes())
        {
            let State {
                history, versions, ..
            } = &mut self.state;
            // The store is full, so compact the whole history rather than the usual half. Each compaction frees its
            // space only after a delay, and the older half may hold little of the space.
            //
            // Version 1 of the machine compacts only if the history is above its limit. Later versions compact any
            // history that is not empty.
            if versions.history_bytes()
                > self.limits.history_limit_bytes() * u64::from(version == 1)
            {
                let _ = history.compact(history.revision());
            }
            return Err(refusal);
        }
        Ok(run.execute(&mut self.state, txn, fuel))
    }

    /// Returns, for each range deletion in any branch of a transaction, the number of keys that the range contains now.
    /// Deletions of single keys are left out.
    fn range_key_counts(&self, txn: &Txn<'_>) -> impl Iterator<Item = usize> {
        txn.steps.iter().filter_map(|step| match step {
            Step::Delete(keys) if !matches!(keys, Keys::One(_)) => {
                Some(self.state.versions.ranks(*keys, &[]).len())
            }
            Step::Delete(_) | Step::Put(_) | Step::Read(_) | Step::If { .. } => None,
        })
    }

    /// Estimates the memory that the range deletions of a [`Transaction`](super::Transaction) need.
    pub(super) fn deletion_bytes(&self, txn: &Txn<'_>) -> usize {
        let count: usize = self.range_key_counts(txn).sum();
        count.min(self.state.versions.live.len()) * DELETION_BYTES
    }
}

/// The assumed size of one step of a transaction that is sent in pieces. A piece cannot be decoded by itself, so the
/// items that the transaction will change are estimated from the sizes of its pieces.
pub(super) const ENCODED_STEP_BYTES: usize = 1 << 10;

impl Apply<Txn<'_>> for Kv {
    type Output = Result<Committed, Refused>;
    const OUTPUT_BYTES_MAX: usize = COMMITTED_BYTES_MAX;

    fn needs_room(&self, txn: &Txn<'_>, shortage: Shortage) -> bool {
        txn.steps.iter().any(|step| {
            matches!(step, Step::Put(_))
                || (matches!(step, Step::Delete(_))
                    && must_compact_first(&self.state.versions, shortage))
        })
    }

    fn growth_bytes(&self, txn: &Txn<'_>) -> usize {
        // A deletion of more than `KEYS_AT_ONCE_MAX` keys will be refused, and so needs no memory.
        let allowed = self
            .range_key_counts(txn)
            .filter(|it| *it <= KEYS_AT_ONCE_MAX);
        allowed.sum::<usize>().min(KEYS_AT_ONCE_MAX) * DELETION_BYTES
    }

    /// Counts the deletion of a range once, because its keys lie next to each other.
    fn changed_items(&self, txn: &Txn<'_>) -> usize {
        let is_write = |step: &&Step<'_>| matches!(step, Step::Put(_) | Step::Delete(_));
        txn.steps.iter().filter(is_write).count()
    }

    fn apply(&mut self, commit: Commit<Txn<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            kv.check_anonymous_allowed()?;
            kv.commit(&commit.command, Bounds::PLAIN, context)
        })
    }
}

impl Apply<Stage<'_>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;

    fn changed_items(&self, Stage(piece): &Stage<'_>) -> usize {
        piece.len() / ENCODED_STEP_BYTES
    }

    fn apply(&mut self, commit: Commit<Stage<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let (staged, session) = (&mut kv.state.staged, session_of(&commit));
            if staged.len() >= STAGED_MAX && !staged.contains_key(&session) {
                return Err(Refused::NotStaged);
            }
            staged.insert(session, (context.serial(), commit.command.0.into()));
            Ok(context.serial())
        })
    }
}

impl Apply<Staged<'_>> for Kv {
    type Output = Result<Committed, Refused>;
    const OUTPUT_BYTES_MAX: usize = COMMITTED_BYTES_MAX;

    fn changed_items(&self, Staged(_, piece): &Staged<'_>) -> usize {
        piece.len() / ENCODED_STEP_BYTES
    }

    fn apply(&mut self, commit: Commit<Staged<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let Staged(ticket, rest) = commit.command;
            let bytes = kv.paused.upload_bytes.take().or_else(|| {
                let (_, first_piece) = kv
                    .state
                    .staged
                    .take(&session_of(&commit))
                    .filter(|it| it.0 == ticket)?;
                Some([first_piece.borrow(), rest].concat())
            });
            let bytes = bytes.ok_or(Refused::NotStaged)?;
            kv.check_anonymous_allowed()?;
            let txn = Txn::decode(&bytes).map_err(|_| Refused::NotStaged)?;
            let committed = kv.commit(&txn, Bounds::PLAIN, context);
            kv.paused.upload_bytes = kv.paused.has_work().then_some(bytes);
            committed
        })
    }
}
