//! The greatest ballot of a recovery that this node has promised to obey.
//!
//! Shard 0 writes it into the manifest before it answers. The other shards learn the ballot because a run
//! of `recover apply` looks at each replica before it changes one. A manifest of an older format has no room for the
//! ballot, so the promise then ends with the process.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::mutant::{self, Mutant};
use margay_types::{Ballot, Rules};
use margay_wire::admin::{RecoveryPromise, Run};
use margay_wire::refusal::Refusal;

/// The greatest ballot of a recovery that this shard has learned of.
#[derive(Debug)]
pub(crate) struct PromisedBallot {
    ballot: Ballot,
}

impl PromisedBallot {
    /// Begins with the ballot in the manifest.
    pub(crate) fn new(ballot: Ballot) -> Self {
        Self { ballot }
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// A run of a recovery asks for the promise. Returns the greatest ballot that is promised.
    ///
    /// # Errors
    /// If the run is for another cluster, or the promise is not durable yet. Ask again.
    pub(crate) fn promise<S: Environment>(
        &mut self,
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        request: RecoveryPromise,
    ) -> Result<Ballot, Refusal> {
        self.greater_ballot(system.context, request.0)?;
        let promised = self.ballot;
        if manifest.current().promised_ballot == promised
            || !system.context.format.knows(Rules::MEMBERS)
        {
            return Ok(promised);
        }
        manifest.try_write(system, |it| it.promised_ballot = promised);
        let retry_after_ms = NOT_READY_RETRY_MS;
        Err(Refusal::NotReady { retry_after_ms })
    }

    /// Takes note of a run. Returns the ballot that outvotes it, if there is one.
    ///
    /// # Errors
    /// If the run is for another cluster.
    pub(crate) fn greater_ballot<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        run: Run,
    ) -> Result<Option<Ballot>, Refusal> {
        if context.cluster != run.cluster || run.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        let promised = self.ballot.max(run.ballot);
        self.ballot = promised;
        if mutant::is(Mutant::SecondTakeOver) {
            return Ok(None);
        }
        Ok((promised > run.ballot).then_some(promised))
    }
}
