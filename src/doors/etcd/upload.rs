//! Sends a transaction that is too large for one command to the state machine `kv`. The transaction is uploaded in
//! pieces, and a final command runs it.

use super::failure::{Result, TIMED_OUT, TOO_LARGE};
use super::store::Store;
use super::store_access::StoreAccess;
use margay_client::{QueryLevel, Session};
use margay_machine::Encode;
use margay_resources::kv::{
    As, Authorize, Committed, DIRECT_STEPS_MAX, Keys, Kv, LaterSteps, Stage, Staged, Step,
    Transaction, Upload, Uploaded,
};

/// The maximum size of a piece. It is small enough for the piece to fit into one command.
const PIECE_BYTES_MAX: usize = 1_000 << 10;

/// Returns whether a transaction must be uploaded, because it has too many steps or bytes for one command. The steps
/// count only from version 3 of `kv` on (`takes_callers`). `request_bytes` is the size of the client's request.
pub(super) fn is_needed(
    store: &Store,
    transaction: &Transaction<'_>,
    request_bytes: usize,
) -> bool {
    // The test of `request_bytes` avoids encoding small transactions. It is safe because an encoded transaction is less
    // than four times as long as its request.
    (transaction.txn.steps.len() > DIRECT_STEPS_MAX && store.takes_callers())
        || (request_bytes > PIECE_BYTES_MAX / 4 && encoded(transaction).len() > PIECE_BYTES_MAX)
}

/// Uploads a transaction and runs it. The state machine returns a *ticket* that identifies the upload in later
/// commands. Sending the ticket 0 discards the session's previous upload, and starts a new one if the piece is not
/// empty.
///
/// Before version 3 of `kv` (`takes_callers` is false), `Upload` does not exist. The transaction is then sent in
/// exactly two pieces, with `Stage` and `Staged`.
pub(super) async fn commit(
    access: StoreAccess<'_>,
    transaction: &Transaction<'_>,
) -> Result<Committed> {
    // Authenticate the caller first. Only the final command names the caller, so anyone could otherwise fill the state
    // machine's memory with pieces.
    access.authorize(Authorize::Any).await?;
    let sessions = access.store.sessions();
    let (_upload_guard, session) = (sessions.upload_lock.lock().await, &sessions.writes);
    if !access.store.takes_callers() {
        let bytes = encoded(&transaction.txn);
        if bytes.len() > 2 * PIECE_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let (first, rest) = bytes.split_at(bytes.len() / 2);
        let ticket = session.call(&Stage(first)).await??;
        return Ok(session.call(&Staged(ticket, rest)).await??);
    }
    let mut ticket = 0;
    for piece in encoded(transaction).chunks(PIECE_BYTES_MAX) {
        ticket = session.call(&Upload(ticket, piece)).await??;
    }
    let deletes_range =
        |it: &Step<'_>| matches!(it, Step::Delete(keys) if !matches!(keys, Keys::One(_)));
    let uploaded = Uploaded(ticket, transaction.txn.steps.iter().any(deletes_range));
    let mut committed = session.call(&As(access.caller, uploaded)).await??;
    if committed.steps.len() == DIRECT_STEPS_MAX {
        // The output may have been cut off at `DIRECT_STEPS_MAX` results, so read the rest. Report a failure as a
        // timeout, because other errors could suggest that the transaction was not applied.
        read_steps(session, ticket, &mut committed.steps)
            .await
            .map_err(|_| TIMED_OUT)?;
        // Free the stored step results. If this fails, the next upload or the end of the session frees them.
        let _ = session.call(&Upload(0, &[])).await;
    }
    Ok(committed)
}

/// Appends to `steps` the step results that the output of the final command did not include.
async fn read_steps(session: &Session<Kv>, ticket: u64, steps: &mut Vec<u32>) -> Result<()> {
    loop {
        let query = LaterSteps(ticket, steps.len() as u64);
        let page = session
            .ask(&query, QueryLevel::Sequential)
            .await?
            .value()??;
        if page.is_empty() {
            return Ok(());
        }
        steps.extend(page);
    }
}

fn encoded(value: &impl Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}
