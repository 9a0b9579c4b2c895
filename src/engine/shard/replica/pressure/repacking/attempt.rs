//! Takes one replica through the preparations for *repacking*: dropping its state machine and building it again from a
//! checkpoint, to defragment memory.
//!
//! The replica takes a recent checkpoint, verifies that the checkpoint can be read, and then asks its leader for
//! consent. A leader lets its followers repack first. It then hands leadership over, and repacks as a follower.

use crate::limits::{REPACK_TIMEOUT_NS, STREAM_REPEAT_NS};
use crate::shard::parts::Environment;
use crate::shard::replica::pressure::repacking::consent::{self, Consent};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::{ChunkReader, Disk, StorageError};
use margay_types::{GroupId, Index};
use margay_wire::peer::{KeptBody, Repack};
use std::cell::OnceCell;
use std::rc::Rc;

/// A leader starts its own repacking only when no follower has asked for consent for this long.
const FOLLOWERS_FIRST_NS: u64 = 1_000_000_000;

/// The result of verifying a checkpoint. The cell is empty while the read is in flight.
type VerifyResult = Rc<OnceCell<Result<(), StorageError>>>;

/// The progress of one replica's preparations.
#[derive(Debug)]
pub(super) struct RepackAttempt {
    group: GroupId,
    /// The lowest acceptable index of the checkpoint. With an older checkpoint, the replica would have to replay the
    /// entries that fragmented its memory.
    checkpoint_index_min: Index,
    /// The index of the checkpoint whose verification was last started, and the result.
    verification: Option<(Index, VerifyResult)>,
    /// The attempt is abandoned `REPACK_TIMEOUT_NS` after this time. It is the start of the attempt at first, and moves
    /// forward while there is a reason to wait, such as disk work in flight or a `Later` from the leader.
    progress_ns: u64,
    /// Until this time, a leader waits so that its followers can repack first.
    yields_until_ns: u64,
    /// The time at which the leader's consent expires, which is `2 * STREAM_REPEAT_NS` (one second) after the request.
    /// Until then, and somewhat longer, the leader lets no other member repack.
    consent_until_ns: u64,
}

/// What the caller of `RepackAttempt::step` must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RepackAction {
    Wait,
    /// Drop the machine now, and build it again.
    Drop,
    /// Give up on this group for now.
    Skip,
}

impl RepackAttempt {
    pub(super) const fn new(group: GroupId, checkpoint_index_min: Index, now_ns: u64) -> Self {
        Self {
            group,
            checkpoint_index_min,
            verification: None,
            progress_ns: now_ns,
            yields_until_ns: now_ns + FOLLOWERS_FIRST_NS,
            consent_until_ns: 0,
        }
    }

    pub(super) const fn group(&self) -> GroupId {
        self.group
    }

    pub(super) const fn checkpoint_index_min(&self) -> Index {
        self.checkpoint_index_min
    }

    /// Handles a message about repacking. A leader gets `Asks` from a follower that wants consent. A follower gets
    /// `Admitted` (consent, with the time of its request) or `Later` from its leader.
    pub(super) fn on_message(&mut self, message: Repack, now_ns: u64) {
        match message {
            Repack::Asks(_) => self.yields_until_ns = now_ns + FOLLOWERS_FIRST_NS,
            Repack::Admitted(asked_ns) if asked_ns <= now_ns => {
                self.consent_until_ns = asked_ns + 2 * STREAM_REPEAT_NS
            }
            Repack::Later => self.progress_ns = now_ns,
            Repack::Admitted(_) | _ => {}
        }
    }

    /// Advances the preparations as far as possible. Called repeatedly while it returns `Wait`.
    pub(super) fn step<S: Environment>(
        &mut self,
        group: &mut Group,
        context: &mut ShardContext<S>,
    ) -> RepackAction {
        let now_ns = context.now_ns;
        if now_ns - self.progress_ns > REPACK_TIMEOUT_NS
            || !consent::is_healthy(group, context)
            || !consent::has_quorum_without_self(group, context)
        {
            return RepackAction::Skip;
        }
        // Repacking resets the machine to the checkpoint, but does not reset the last applied Raft configuration. So
        // the checkpoint must already include that configuration.
        self.checkpoint_index_min = self
            .checkpoint_index_min
            .max(group.machine.applied_configuration.0);
        if group.is_writing_checkpoint() {
            self.on_progress(now_ns);
        } else if group.checkpoints.index() < self.checkpoint_index_min {
            group.request_checkpoint(context);
        } else if let Some(verification) = self.verify(group, context) {
            match verification.get() {
                None => self.on_progress(now_ns),
                Some(Ok(())) => return self.request_consent(group, context),
                Some(Err(error)) => {
                    context.on_read_error(error);
                    return RepackAction::Skip;
                }
            }
        }
        RepackAction::Wait
    }

    const fn on_progress(&mut self, now_ns: u64) {
        (self.progress_ns, self.yields_until_ns) = (now_ns, now_ns + FOLLOWERS_FIRST_NS);
    }

    /// Starts to read the newest checkpoint from disk, unless that was done already, and returns the cell for the
    /// result. Returns `None` if there is no durable checkpoint yet.
    ///
    /// Reading checks the checkpoint's hash. Decoding is unnecessary, because the checkpoint was decoded when it was
    /// written or received.
    fn verify<S: Environment>(
        &mut self,
        group: &Group,
        context: &ShardContext<S>,
    ) -> Option<VerifyResult> {
        let newest = group.checkpoints.index();
        if self.verification.as_ref().is_none_or(|it| it.0 != newest) {
            let (chunks, verification) = (
                context.log.read_newest_checkpoint(self.group)?,
                VerifyResult::default(),
            );
            self.verification = Some((newest, Rc::clone(&verification)));
            context.log.disk().spawn(Box::pin(async move {
                let result = read_all(chunks).await;
                verification.get_or_init(|| result);
            }));
        }
        self.verification.as_ref().map(|it| Rc::clone(&it.1))
    }

    /// Asks the leader for consent, and returns `Drop` once the replica has it. If this replica is the leader, it
    /// decides for itself, and hands over leadership instead of dropping its machine.
    fn request_consent<S: Environment>(
        &mut self,
        group: &mut Group,
        context: &mut ShardContext<S>,
    ) -> RepackAction {
        let (now_ns, own_number) = (context.now_ns, group.replica.number());
        match group.replica.leader() {
            Some(leader) if leader == own_number => {
                match consent::decide(group, context, own_number) {
                    Consent::Given if now_ns >= self.yields_until_ns => {
                        group.hand_over(context, |it| it.applies)
                    }
                    Consent::Later if !group.replica.is_transferring() => self.progress_ns = now_ns,
                    Consent::Given | Consent::Later | Consent::Refused => {}
                }
            }
            Some(_) if now_ns < self.consent_until_ns && !group.is_loading() => {
                return RepackAction::Drop;
            }
            Some(leader) => {
                // `Repack` messages are sent as a variant of `KeptBody`, although they are not about kept entries.
                group.send_kept(context, leader, &KeptBody::Repack(Repack::Asks(now_ns)))
            }
            None => {}
        }
        RepackAction::Wait
    }
}

async fn read_all<D: Disk>(mut chunks: ChunkReader<D>) -> Result<(), StorageError> {
    while chunks.next().await.transpose()?.is_some() {}
    Ok(())
}
