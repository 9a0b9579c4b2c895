//! Sends a transaction that is too large for one command in pieces.

use super::failure::{Result, TIMED_OUT, TOO_LARGE};
use super::store::Store;
use super::store_access::StoreAccess;
use margay_client::{QueryLevel, Session};
use margay_machine::Encode;
use margay_resources::kv::{
    As, Authorize, Committed, DIRECT_STEPS_MAX, Keys, Kv, LaterSteps, Stage, Staged, Step,
    Transaction, Upload, Uploaded,
};

/// So much fits into one command.
const PIECE_BYTES_MAX: usize = 1_000 << 10;

/// `request_bytes` is its size as the client has sent it.
pub(super) fn is_needed(
    store: &Store,
    transaction: &Transaction<'_>,
    request_bytes: usize,
) -> bool {
    // The encoding is never four times as long.
    (transaction.txn.steps.len() > DIRECT_STEPS_MAX && store.takes_callers())
        || (request_bytes > PIECE_BYTES_MAX / 4 && encoded(transaction).len() > PIECE_BYTES_MAX)
}

pub(super) async fn commit(
    access: StoreAccess<'_>,
    transaction: &Transaction<'_>,
) -> Result<Committed> {
    // The machine learns the caller only after the pieces, which take its memory.
    access.authorize(Authorize::Any).await?;
    let sessions = access.store.sessions();
    let (_turn, session) = (sessions.staging.lock().await, &sessions.writes);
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
    let is_range =
        |it: &Step<'_>| matches!(it, Step::Delete(keys) if !matches!(keys, Keys::One(_)));
    let uploaded = Uploaded(ticket, transaction.txn.steps.iter().any(is_range));
    let mut committed = session.call(&As(access.caller, uploaded)).await??;
    if committed.steps.len() == DIRECT_STEPS_MAX {
        // It is applied, so no failure may say that it was not.
        read_steps(session, ticket, &mut committed.steps)
            .await
            .map_err(|_| TIMED_OUT)?;
        // Otherwise they go with the next upload, or with the session.
        let _ = session.call(&Upload(0, &[])).await;
    }
    Ok(committed)
}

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
