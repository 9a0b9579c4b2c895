//! Leases. The renewals of all clients share commands.

use super::failure::{Failure, GONE, Result};
use super::protocol::messages::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::protocol::{Inlet, Outlet};
use super::store::Store;
use crate::room::Share;
use bytes::Bytes;
use margay_client::QueryLevel;
use margay_resources::kv::{Attached, Grant, Leases, RENEWALS_MAX, Remaining, Renew, Revoke};
use tokio::sync::{mpsc, oneshot};

/// The id of a lease, and where the revision and its time to live go.
pub(super) type Renewal = (i64, oneshot::Sender<Result<(u64, u64)>>);

pub(super) async fn grant(
    store: &Store,
    request: LeaseGrantRequest,
    _: &mut Share,
) -> Result<LeaseResponse> {
    let mut grant = Grant::new(u64::try_from(request.ttl).unwrap_or(0));
    grant.id = request.id;
    let lease = store.sessions().writes.call(&grant).await??;
    Ok(LeaseResponse {
        header: store.header(lease.revision),
        id: lease.id,
        ttl: lease.ttl_seconds.cast_signed(),
    })
}

pub(super) async fn revoke(
    store: &Store,
    request: LeaseId,
    _: &mut Share,
) -> Result<HeaderResponse> {
    let header = store.header(store.sessions().writes.call(&Revoke(request.id)).await??);
    Ok(HeaderResponse { header })
}

pub(super) async fn time_to_live(
    store: &Store,
    request: LeaseTimeToLiveRequest,
    share: &mut Share,
) -> Result<LeaseTimeToLiveResponse> {
    let (sessions, mut keys) = (store.sessions(), Vec::new());
    let lease = sessions.writes.call(&Remaining(request.id)).await?;
    let mut next = (request.keys && lease.remaining_seconds.is_some()).then(Vec::new);
    while let Some(from) = &next {
        let answer = sessions
            .reads
            .ask(&Attached(request.id, from), QueryLevel::Linearizable)
            .await?;
        let page = answer.value()?;
        share.grow(page.iter().map(|key| size_of::<Bytes>() + key.len()).sum())?;
        keys.extend(page.iter().map(|key| Bytes::copy_from_slice(key)));
        next = page.last().map(|last| [last, [0].as_slice()].concat());
    }
    Ok(LeaseTimeToLiveResponse {
        header: store.header(lease.revision),
        id: request.id,
        ttl: lease.remaining_seconds.map_or(-1, u64::cast_signed),
        granted_ttl: lease.ttl_seconds.cast_signed(),
        keys,
    })
}

pub(super) async fn leases(
    store: &Store,
    _: Empty,
    share: &mut Share,
) -> Result<LeaseLeasesResponse> {
    let (header, sessions) = (
        store.header(store.status().await?.revision),
        store.sessions(),
    );
    let (mut leases, mut next) = (Vec::new(), Some(i64::MIN));
    while let Some(from) = next {
        let ids = sessions
            .reads
            .ask(&Leases(from), QueryLevel::Sequential)
            .await?
            .value()?;
        share.grow(ids.len() * size_of::<LeaseId>())?;
        next = ids.last().and_then(|last| last.checked_add(1));
        leases.extend(ids.into_iter().map(|id| LeaseId { id }));
    }
    Ok(LeaseLeasesResponse { header, leases })
}

/// Serves one stream of renewals.
pub(super) async fn keep_alive(
    store: &Store,
    renewals: &mpsc::Sender<Renewal>,
    inlet: &mut Inlet,
    outlet: &mut Outlet,
) -> Result<()> {
    let (mut answers, mut is_open) = (std::collections::VecDeque::new(), true);
    // A client renews all its leases at once, and need not wait for one answer before the next.
    while is_open || !answers.is_empty() {
        let has_room = is_open && answers.len() < RENEWALS_MAX;
        let first = async {
            let (id, answer): &mut (i64, oneshot::Receiver<_>) = answers.front_mut()?;
            Some((*id, answer.await))
        };
        tokio::select! {
            biased;
            Some((id, answer)) = first => {
                answers.pop_front();
                let (revision, ttl): (u64, u64) = answer.unwrap_or(Err(GONE))?;
                let (header, ttl) = (store.header(revision), ttl.cast_signed());
                outlet.send(LeaseResponse { header, id, ttl }).await?;
            }
            request = inlet.next::<LeaseId>(), if has_room => match request? {
                None => is_open = false,
                Some(LeaseId { id }) => {
                    let (sender, answer) = oneshot::channel();
                    renewals.send((id, sender)).await.map_err(|_| GONE)?;
                    answers.push_back((id, answer));
                }
            },
        }
    }
    Ok(())
}

/// Sends all renewals that wait in one command, for as long as any can come.
pub(super) async fn renew(store: &Store, mut renewals: mpsc::Receiver<Renewal>) {
    let mut batch = Vec::new();
    while renewals.recv_many(&mut batch, RENEWALS_MAX).await > 0 {
        // A lease whose client has gone must not be prolonged after an outage.
        batch.retain(|(_, answer): &Renewal| !answer.is_closed());
        let renew = Renew(batch.iter().map(|(id, _)| *id).collect());
        let renewed = store.renewals().call(&renew).await;
        let renewed = renewed.map_err(Failure::from).and_then(|it| Ok(it?));
        for (at, (_, answer)) in batch.drain(..).enumerate() {
            let one = renewed.as_ref().map_err(Failure::clone);
            let _ = answer
                .send(one.map(|it| (it.revision, it.ttl_seconds.get(at).copied().unwrap_or(0))));
        }
    }
}
