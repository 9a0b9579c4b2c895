//! The greatest ballot of a recovery that this node has promised to obey.
//!
//! Shard 0 writes it into the manifest before it answers. A run then looks at each replica before it changes one, and
//! so the replica's shard learns the ballot, too. Older formats have no room for it: it then lasts as long as the
//! process.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{Ballot, Rules};
use margay_wire::admin::{RecoveryPromise, Run};
use margay_wire::refusal::Refusal;

impl<S: Seams> Shard<S> {
    /// A run of a recovery asks for the promise. Returns the greatest ballot that is promised.
    ///
    /// # Errors
    /// If the run is for another cluster, or the promise is not durable yet. Ask again.
    pub(crate) fn promise(&mut self, asked: RecoveryPromise) -> Result<Ballot, Refusal> {
        self.greater_ballot(asked.0)?;
        let promised = self.membership.promised;
        if self.membership.manifest.promised == promised
            || !self.context.format.knows(Rules::MEMBERS)
        {
            return Ok(promised);
        }
        if let Some(files) = self.membership.manifest_files.take() {
            let mut manifest = self.membership.manifest.clone();
            manifest.promised = promised;
            self.write_manifest(files, manifest);
        }
        let retry_after_ms = NOT_READY_RETRY_MS;
        Err(Refusal::NotReady { retry_after_ms })
    }

    /// Takes note of a run. Returns the ballot that outvotes it, if there is one.
    ///
    /// # Errors
    /// If the run is for another cluster.
    pub(crate) fn greater_ballot(&mut self, run: Run) -> Result<Option<Ballot>, Refusal> {
        if self.membership.cluster() != run.cluster || run.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        let promised = self.membership.promised.max(run.ballot);
        self.membership.promised = promised;
        if mutant::is(Mutant::SecondTakeOver) {
            return Ok(None);
        }
        Ok((promised > run.ballot).then_some(promised))
    }
}
