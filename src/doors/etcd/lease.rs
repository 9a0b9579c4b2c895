//! Leases. The renewals of all clients share commands.

use super::acting::{Acting, Credential, Source};
use super::failure::{Failure, GONE, Result};
use super::limits::{RENEWAL_COMMANDS_MAX, WIDE_RENEWERS_MAX};
use super::protocol::messages::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::protocol::{Inlet, Outlet};
use super::store::Store;
use crate::room::Share;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use margay_client::QueryLevel;
use margay_resources::kv::Refused;
use margay_resources::kv::{
    As, Attached, Authorize, Grant, GrantWithGrace, Leases, RENEWALS_MAX, Remaining, Renew,
    RenewAs, Revoke,
};
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Renewals that are sent together. As many more may wait.
pub(super) const UNDER_WAY_MAX: usize = RENEWAL_COMMANDS_MAX * RENEWALS_MAX;

/// The streams of this process that may have that many under way.
static WIDE: Semaphore = Semaphore::const_new(WIDE_RENEWERS_MAX);

/// A renewal that waits for its command.
pub(super) struct Renewal {
    id: i64,
    credential: Credential,
    answer: oneshot::Sender<Result<LeaseResponse>>,
}

/// Where renewals wait, and for whom.
#[derive(Clone, Copy)]
pub(super) struct Renewer<'a>(
    pub(super) &'a mpsc::Sender<Renewal>,
    pub(super) &'a Credential,
);

impl Renewer<'_> {
    pub(super) async fn begin(self, id: i64) -> Result<oneshot::Receiver<Result<LeaseResponse>>> {
        let ((answer, answered), credential) = (oneshot::channel(), self.1.clone());
        self.0
            .send(Renewal {
                id,
                credential,
                answer,
            })
            .await
            .map_err(|_| GONE)?;
        Ok(answered)
    }
}

pub(super) async fn grant(
    acting: Acting<'_>,
    request: LeaseGrantRequest,
    _: &mut Share,
) -> Result<LeaseResponse> {
    let mut grant = Grant::new(u64::try_from(request.ttl).unwrap_or(0));
    grant.id = request.id;
    let lease = match acting.store.has_version_4().await? {
        true => {
            let sessions = acting.store.sessions();
            sessions
                .writes
                .call(&As(acting.caller, GrantWithGrace(grant)))
                .await??
        }
        false => acting.call(grant).await??,
    };
    Ok(LeaseResponse {
        header: acting.store.header(lease.revision),
        id: lease.id,
        ttl: lease.ttl_seconds.cast_signed(),
    })
}

pub(super) async fn revoke(
    acting: Acting<'_>,
    request: LeaseId,
    _: &mut Share,
) -> Result<HeaderResponse> {
    let header = acting.store.header(acting.call(Revoke(request.id)).await??);
    Ok(HeaderResponse { header })
}

pub(super) async fn time_to_live(
    acting: Acting<'_>,
    request: LeaseTimeToLiveRequest,
    share: &mut Share,
) -> Result<LeaseTimeToLiveResponse> {
    acting.authorize(Authorize::Any).await?;
    let (store, sessions, mut keys) = (acting.store, acting.store.sessions(), Vec::new());
    let lease = sessions.writes.call(&Remaining(request.id)).await?;
    let mut next = (request.keys && lease.remaining_seconds.is_some()).then(Vec::new);
    while let Some(from) = &next {
        let page = attached(acting, Attached(request.id, from)).await?;
        share.grow(page.iter().map(|key| size_of::<Bytes>() + key.len()).sum())?;
        next = page.last().map(|last| [last, [0].as_slice()].concat());
        keys.extend(page);
    }
    Ok(LeaseTimeToLiveResponse {
        header: store.header(lease.revision),
        id: request.id,
        ttl: lease.remaining_seconds.map_or(-1, u64::cast_signed),
        granted_ttl: lease.ttl_seconds.cast_signed(),
        keys,
    })
}

async fn attached(acting: Acting<'_>, query: Attached<'_>) -> Result<Vec<Bytes>> {
    let (sessions, level) = (acting.store.sessions(), QueryLevel::Linearizable);
    let copy = |keys: Vec<&[u8]>| keys.into_iter().map(Bytes::copy_from_slice).collect();
    Ok(match acting.store.takes_callers() {
        true => copy(
            sessions
                .reads
                .ask(&As(acting.caller, query), level)
                .await?
                .value()??,
        ),
        false => copy(sessions.reads.ask(&query, level).await?.value()?),
    })
}

pub(super) async fn leases(
    acting: Acting<'_>,
    _: Empty,
    share: &mut Share,
) -> Result<LeaseLeasesResponse> {
    let header = acting
        .store
        .header(acting.store.look().await?.standing.revision);
    let leases = all(
        acting,
        Source::Session(&acting.store.sessions().reads),
        share,
    )
    .await?
    .into_iter()
    .map(|(id, _)| LeaseId { id })
    .collect();
    Ok(LeaseLeasesResponse { header, leases })
}

/// The id of each lease, in ascending order. Its time to live is 0 if the store is too old to tell.
pub(super) async fn all(
    acting: Acting<'_>,
    source: Source<'_>,
    share: &mut Share,
) -> Result<Vec<(i64, u64)>> {
    let (mut leases, mut next) = (Vec::new(), Some(i64::MIN));
    while let Some(query) = next.map(Leases) {
        let page = match acting.store.takes_callers() {
            true => source.ask(&As(acting.caller, query)).await?.value()??,
            false => source
                .ask(&query)
                .await?
                .value()?
                .into_iter()
                .map(|id| (id, 0))
                .collect(),
        };
        share.grow(size_of_val(&page[..]))?;
        next = page.last().and_then(|(last, _)| last.checked_add(1));
        leases.extend(page);
    }
    Ok(leases)
}

/// Serves one stream of renewals.
pub(super) async fn keep_alive(
    renewer: Renewer<'_>,
    inlet: &mut Inlet,
    outlet: &mut Outlet,
) -> Result<()> {
    let (mut answers, mut is_open) = (std::collections::VecDeque::new(), true);
    let mut wide = None;
    // A client renews all its leases at once, and need not wait for one answer before the next.
    while is_open || !answers.is_empty() {
        if answers.len() >= RENEWALS_MAX {
            wide = wide.or_else(|| WIDE.try_acquire().ok());
        } else if answers.is_empty() && wide.take().is_some() {
            answers.shrink_to_fit();
        }
        let has_room =
            is_open && answers.len() < wide.as_ref().map_or(RENEWALS_MAX, |_| UNDER_WAY_MAX);
        let first = async {
            let answer: &mut oneshot::Receiver<Result<LeaseResponse>> = answers.front_mut()?;
            Some(answer.await)
        };
        tokio::select! {
            biased;
            Some(answer) = first => {
                let mut next = Some(answer);
                while let Some(Ok(Ok(response))) = next {
                    outlet.queue(response).await?;
                    answers.pop_front();
                    next = answers.front_mut().and_then(FutureExt::now_or_never);
                }
                outlet.flush().await?;
                next.map(|it| it.unwrap_or(Err(GONE))).transpose()?;
            }
            request = inlet.next::<LeaseId>(), if has_room => match request? {
                None => is_open = false,
                Some(LeaseId { id }) => answers.push_back(renewer.begin(id).await?),
            },
        }
    }
    Ok(())
}

/// Sends all renewals that wait at once, in as few commands as hold them, for as long as any can come.
pub(super) async fn renew(store: &Store, mut renewals: mpsc::Receiver<Renewal>) {
    let mut batch = Vec::new();
    while renewals.recv_many(&mut batch, UNDER_WAY_MAX).await > 0 {
        // A lease whose client has gone must not be prolonged after an outage.
        batch.retain(|it: &Renewal| !it.answer.is_closed());
        let renewed = join_all(batch.chunks(RENEWALS_MAX).map(|it| renew_all(store, it))).await;
        for (
            at,
            Renewal {
                id,
                credential,
                answer,
            },
        ) in batch.drain(..).enumerate()
        {
            let response = renewed[at / RENEWALS_MAX]
                .as_ref()
                .map_err(Failure::clone)
                .and_then(|(revision, ttls)| {
                    let ttl = ttls
                        .get(at % RENEWALS_MAX)
                        .copied()
                        .unwrap_or(Ok(0))?
                        .cast_signed();
                    store.used_tokens.note(credential.caller());
                    Ok(LeaseResponse {
                        header: store.header(*revision),
                        id,
                        ttl,
                    })
                });
            let _ = answer.send(response);
        }
    }
}

async fn renew_all(
    store: &Store,
    batch: &[Renewal],
) -> Result<(u64, Vec<std::result::Result<u64, Refused>>)> {
    if store.takes_callers() {
        let leases = batch.iter().map(|it| (it.credential.caller(), it.id));
        return Ok(store.renewals().call(&RenewAs(leases.collect())).await??);
    }
    let renewed = store
        .renewals()
        .call(&Renew(batch.iter().map(|it| it.id).collect()))
        .await??;
    Ok((
        renewed.revision,
        renewed.ttl_seconds.into_iter().map(Ok).collect(),
    ))
}
