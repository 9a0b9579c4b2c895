//! Combines the small puts that a thread receives at the same time into one Raft command, so that they share a log
//! entry. Each put is still authorised separately, and gets its own revision or failure.
//!
//! A put should not take effect long after its client has stopped waiting for it. So this module tries to cancel the
//! whole command if it is unanswered after `PUT_BATCH_GRACE` and one of its clients has stopped waiting. If the
//! cancellation succeeds, each of the other puts is sent as its own command.

use super::credential::Credential;
use super::failure::{Failure, TIMED_OUT};
use super::limits::{BATCHED_PUT_BYTES_MAX, PUT_BATCH_GRACE};
use super::pending_puts::{BatchOutcome, PendingPut};
use super::protocol::messages::PutRequest;
use super::store_access::StoreAccess;
use futures_util::future::select_all;
use margay_client::clock::now_ns;
use margay_client::{ClientError, Fate, Refusal, Session, SubmitError};
use margay_resources::kv::{Caller, Kv, PUTS_MAX, Put, PutAs, Refused};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The output of a batch: a revision or a refusal for each put, or a refusal of the whole batch.
type BatchOutput = std::result::Result<Vec<std::result::Result<u64, Refused>>, Refused>;

/// Converts etcd's put request to the put of the state machine `kv`.
pub(super) fn to_kv_put(request: &PutRequest) -> Put<'_> {
    let mut put = Put::new(&request.key, &request.value);
    put.value = put.value.filter(|_| !request.ignore_value);
    put.lease = (!request.ignore_lease).then_some(request.lease);
    put
}

/// Adds a validated put to this thread's next batch, and waits for the outcome. `bytes` is the size of the request.
/// Returns `SendAlone` immediately if the put cannot be batched.
pub(super) async fn join_batch(
    access: StoreAccess<'_>,
    request: &PutRequest,
    bytes: usize,
) -> BatchOutcome {
    // A put with a lease is batched only for an anonymous caller. For a user, the state machine must check the right to
    // write all keys of the lease, which can be slow. A batch is applied without a break, so many such checks in one
    // batch would block the node's thread.
    let is_cheap = bytes <= BATCHED_PUT_BYTES_MAX
        && (request.lease == 0 || access.caller == Caller::Anonymous);
    let may_join = is_cheap && !request.prev_kv && access.store.can_batch_puts();
    let Some(credential) = Credential::of(access.caller).filter(|_| may_join) else {
        return BatchOutcome::SendAlone(Duration::ZERO);
    };
    let (sessions, (answer, answered)) = (access.store.sessions(), oneshot::channel());
    let is_first = {
        let mut waiting = sessions.puts.lock();
        waiting.push(PendingPut {
            credential,
            request: request.clone(),
            answer,
        });
        waiting.len() == 1
    };
    if is_first {
        // The spawned task runs after the tasks that are already ready. That gives those tasks time to add their puts
        // to this batch.
        tokio::spawn(async move {
            let mut batch = std::mem::take(&mut *sessions.puts.lock());
            while batch.len() > PUTS_MAX {
                let (writes, excess) = (
                    sessions.writes.clone(),
                    batch.split_off(batch.len() - PUTS_MAX),
                );
                tokio::spawn(async move { send(&writes, excess).await });
            }
            send(&sessions.writes, batch).await;
        });
    }
    answered
        .await
        .unwrap_or(BatchOutcome::Answered(Err(TIMED_OUT)))
}

/// Sends the puts as one command on the session `writes`, and reports each put's outcome to the task that waits for it.
async fn send(writes: &Session<Kv>, mut puts: Vec<PendingPut>) {
    let began_ns = now_ns();
    let failure: Option<Failure> = match submit_batch(writes, &mut puts).await {
        Fate::Done(Ok(revisions)) => {
            for (put, revision) in puts.into_iter().zip(revisions) {
                let _ = put
                    .answer
                    .send(BatchOutcome::Answered(revision.map_err(Failure::from)));
            }
            return;
        }
        Fate::Done(Err(_)) => None,
        Fate::NotSent(error) | Fate::Refused(error) if may_succeed_alone(&error) => None,
        Fate::NotSent(error)
        | Fate::Refused(error)
        | Fate::OutputGone(error)
        | Fate::UnderWay(error)
        | Fate::Unknown(error) => Some(error.into()),
    };
    let spent = Duration::from_nanos(now_ns() - began_ns);
    for put in puts {
        let outcome = failure
            .clone()
            .map_or(BatchOutcome::SendAlone(spent), |it| {
                BatchOutcome::Answered(Err(it))
            });
        let _ = put.answer.send(outcome);
    }
}

/// Sends the puts as one command, and waits for its outcome. Before sending, removes from `puts` those for which no
/// client waits any more.
async fn submit_batch(writes: &Session<Kv>, puts: &mut Vec<PendingPut>) -> Fate<BatchOutput> {
    // Wait only briefly for the session to open, because this wait does not count towards the command's timeout.
    let Ok(Ok(session)) = timeout(PUT_BATCH_GRACE, writes.opened()).await else {
        return Fate::NotSent(SubmitError::NotOpen.into());
    };
    puts.retain(|it| !it.answer.is_closed());
    if puts.is_empty() {
        return Fate::Done(Ok(Vec::new()));
    }
    let kv_puts = puts
        .iter()
        .map(|it| (it.credential.caller(), to_kv_put(&it.request)));
    let mut call = session.call(&PutAs(kv_puts.collect()));
    let client_gone = async {
        sleep(PUT_BATCH_GRACE).await;
        select_all(puts.iter_mut().map(|it| Box::pin(it.answer.closed()))).await;
    };
    let result = tokio::select! {
        biased;
        result = call.next_fate() => Some(result),
        () = client_gone => None,
    };
    if matches!(result, None | Some(Fate::UnderWay(_))) {
        // Cancel the command, because a client has stopped waiting or the command has timed out. Cancelling fails only
        // if the cluster client is ending or overloaded. That error can be ignored, because the command's outcome still
        // says whether it may have been applied.
        let _ = session.give_up(&call);
    }
    match result {
        Some(result) => result,
        None => call.next_fate().await,
    }
}

/// Returns whether the error concerns only this command or its session, and not the cluster. The puts may then succeed
/// if they are sent separately.
fn may_succeed_alone(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Submit(_)
            | ClientError::Refused(
                Refusal::Skipped | Refusal::BadOperation | Refusal::CommandTooLarge { .. }
            )
    ) || matches!(error, ClientError::Refused(refusal) if refusal.ends_session())
}
