//! Keeps two concurrent forced recoveries from interfering with each other. Each run of `margay recover apply` has a
//! unique number, its *ballot*. As in Paxos, a node promises to reject runs whose ballot is lower than the greatest
//! that it has seen.
//!
//! Shard 0 writes the promised ballot into the node's manifest file before it answers the run's `RecoveryPromise`. The
//! other shards learn the ballot from the run's first requests, which only inspect replicas. An older format of the
//! manifest has no field for the ballot. With that format, a restart forgets the promise.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::Ballot;
use margay_types::mutant::{self, Mutant};
use margay_wire::admin::{RecoveryPromise, Run};
use margay_wire::refusal::Refusal;

/// The greatest ballot of a forced recovery that this shard has seen.
#[derive(Debug)]
pub(crate) struct PromisedBallot {
    ballot: Ballot,
}

impl PromisedBallot {
    /// Starts from `ballot`, the promise that is stored in the manifest.
    pub(crate) fn new(ballot: Ballot) -> Self {
        Self { ballot }
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Promises to reject runs whose ballot is lower than that of `request`. Returns the greatest promised ballot,
    /// which may belong to another run.
    ///
    /// # Errors
    /// Returns `NotFormed` if the run is for another cluster. Returns `NotReady` until the promise is durable, and the
    /// requester must then retry.
    pub(crate) fn promise<S: Environment>(
        &mut self,
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        request: RecoveryPromise,
    ) -> Result<Ballot, Refusal> {
        self.observe_run(system.context, request.0)?;
        let promised = self.ballot;
        if manifest.current().promised_ballot == promised {
            return Ok(promised);
        }
        manifest.try_write(system, |it| it.promised_ballot = promised);
        let retry_after_ms = NOT_READY_RETRY_MS;
        Err(Refusal::NotReady { retry_after_ms })
    }

    /// Records the ballot of `run`. Returns `None` if the run may proceed, or else the greater ballot that supersedes
    /// it.
    ///
    /// # Errors
    /// Returns `NotFormed` if the run is for another cluster.
    pub(crate) fn observe_run<S: Environment>(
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
