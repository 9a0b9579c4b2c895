//! Implements etcd's `Lease` service. The renewals of all clients go through one queue, and `run_renewals` batches them
//! into shared commands to the store (the `kv` keyspace).

use super::credential::Credential;
use super::failure::{Failure, GONE, Result};
use super::limits::RENEWAL_COMMANDS_MAX;
use super::protocol::messages::{
    Empty, HeaderResponse, LeaseGrantRequest, LeaseId, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::protocol::{RequestReader, ResponseWriter};
use super::store::Store;
use super::store_access::{ReadSource, StoreAccess};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use futures_util::future::join_all;
use margay_client::QueryLevel;
use margay_resources::kv::Refused;
use margay_resources::kv::{
    As, Attached, Authorize, Grant, GrantWithGrace, Lease, Leases, RENEWALS_MAX, Remaining, Renew,
    RenewAs, Revoke,
};
use tokio::sync::mpsc;

/// The maximum number of renewals that are sent to the store at once. The same number limits the length of the queue,
/// and the unanswered renewals of each keep-alive stream.
pub(super) const IN_FLIGHT_MAX: usize = RENEWAL_COMMANDS_MAX * RENEWALS_MAX;

/// A lease renewal that is queued for the next batch.
pub(super) struct Renewal {
    id: i64,
    credential: Credential,
    answers: mpsc::UnboundedSender<RenewalResult>,
}

/// The outcome of a renewal. The failure is boxed to keep the type small, because thousands of outcomes can pile up
/// while a client does not read its responses.
type RenewalResult = std::result::Result<RenewedLease, Box<Failure>>;

struct RenewedLease {
    id: i64,
    ttl_seconds: u64,
    revision: u64,
}

/// Handles the renewals of one keep-alive stream, and answers them in order.
pub(super) struct Renewer<'a> {
    store: &'a Store,
    /// The queue that all clients share.
    renewals: &'a mpsc::Sender<Renewal>,
    credential: &'a Credential,
    /// The sending end of `answers`. Each queued renewal carries a clone.
    sender: mpsc::UnboundedSender<RenewalResult>,
    answers: mpsc::UnboundedReceiver<RenewalResult>,
    /// The number of unanswered renewals. Limiting this number bounds the `answers` channel.
    in_flight: usize,
}

impl<'a> Renewer<'a> {
    pub(super) fn new(
        store: &'a Store,
        renewals: &'a mpsc::Sender<Renewal>,
        credential: &'a Credential,
    ) -> Self {
        let (sender, answers) = mpsc::unbounded_channel();
        Self {
            store,
            renewals,
            credential,
            sender,
            answers,
            in_flight: 0,
        }
    }

    /// Renews one lease.
    pub(super) async fn renew_once(mut self, id: i64) -> Result<LeaseResponse> {
        self.enqueue(id).await?;
        let answer = self.answers.recv().await.ok_or(GONE)?;
        self.finish_renewal(answer)
    }

    /// Serves a keep-alive stream. Reads further requests while earlier ones are unanswered, because a client may send
    /// the renewals of all its leases without waiting for responses.
    pub(super) async fn keep_alive(
        mut self,
        reader: &mut RequestReader,
        writer: &mut ResponseWriter,
    ) -> Result<()> {
        let mut is_open = true;
        while is_open || self.in_flight > 0 {
            let has_capacity = is_open && self.in_flight < IN_FLIGHT_MAX;
            tokio::select! {
                biased;
                mut next = self.answers.recv() => {
                    while let Some(answer) = next {
                        writer.queue(self.finish_renewal(answer)?).await?;
                        next = self.answers.try_recv().ok();
                    }
                    writer.flush().await?;
                }
                request = reader.next::<LeaseId>(), if has_capacity => match request? {
                    None => is_open = false,
                    Some(LeaseId { id }) => self.enqueue(id).await?,
                },
            }
        }
        Ok(())
    }

    /// Queues the renewal of a lease. Its outcome arrives in `answers`.
    async fn enqueue(&mut self, id: i64) -> Result<()> {
        let (credential, answers) = (self.credential.clone(), self.sender.clone());
        self.in_flight += 1;
        let sent = self
            .renewals
            .send(Renewal {
                id,
                credential,
                answers,
            })
            .await;
        sent.map_err(|_| GONE)
    }

    /// Counts a renewal as answered, and converts its outcome to etcd's response.
    fn finish_renewal(&mut self, answer: RenewalResult) -> Result<LeaseResponse> {
        self.in_flight -= 1;
        let renewed = answer.map_err(|it| *it)?;
        Ok(LeaseResponse {
            header: self.store.header(renewed.revision),
            id: renewed.id,
            ttl: renewed.ttl_seconds.cast_signed(),
        })
    }
}

pub(super) async fn grant(
    access: StoreAccess<'_>,
    request: LeaseGrantRequest,
    _: &mut Reservation,
) -> Result<LeaseResponse> {
    let mut grant = Grant::new(u64::try_from(request.ttl).unwrap_or(0));
    grant.id = request.id;
    let lease = grant_with_grace(access, grant).await?;
    Ok(LeaseResponse {
        header: access.store.header(lease.revision),
        id: lease.id,
        ttl: lease.ttl_seconds.cast_signed(),
    })
}

/// Grants a lease. From version 4 of the state machine `kv` on, the lease has a grace period: it gets extra time after
/// an outage in which no etcd proxy was serving (see the module `attendance`).
pub(super) async fn grant_with_grace(access: StoreAccess<'_>, grant: Grant) -> Result<Lease> {
    if !access.store.has_version_4().await? {
        return Ok(access.call(grant).await??);
    }
    let command = As(access.caller, GrantWithGrace(grant));
    Ok(access.store.sessions().writes.call(&command).await??)
}

pub(super) async fn revoke(
    access: StoreAccess<'_>,
    request: LeaseId,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let sessions = access.store.sessions();
    let revision = access
        .call_in(&sessions.upkeep, Revoke(request.id))
        .await??;
    let header = access.store.header(revision);
    Ok(HeaderResponse { header })
}

/// Returns the remaining TTL of a lease, or -1 if there is no such lease. On request, also lists the attached keys.
pub(super) async fn time_to_live(
    access: StoreAccess<'_>,
    request: LeaseTimeToLiveRequest,
    reservation: &mut Reservation,
) -> Result<LeaseTimeToLiveResponse> {
    access.authorize(Authorize::Any).await?;
    let (store, sessions, mut keys) = (access.store, access.store.sessions(), Vec::new());
    let lease = sessions.upkeep.call(&Remaining(request.id)).await?;
    let mut next = (request.keys && lease.remaining_seconds.is_some()).then(Vec::new);
    while let Some(from) = &next {
        let page = attached_keys(access, Attached(request.id, from)).await?;
        reservation.grow(page.iter().map(|key| size_of::<Bytes>() + key.len()).sum())?;
        // Appending a zero byte gives the smallest key after `last`.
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

/// Reads one page of the keys that are attached to a lease. The query includes the caller's identity if the store
/// supports that (`takes_callers`, from version 3 of `kv` on).
async fn attached_keys(access: StoreAccess<'_>, query: Attached<'_>) -> Result<Vec<Bytes>> {
    let (sessions, level) = (access.store.sessions(), QueryLevel::Linearizable);
    let copy = |keys: Vec<&[u8]>| keys.into_iter().map(Bytes::copy_from_slice).collect();
    Ok(match access.store.takes_callers() {
        true => copy(
            sessions
                .reads
                .ask(&As(access.caller, query), level)
                .await?
                .value()??,
        ),
        false => copy(sessions.reads.ask(&query, level).await?.value()?),
    })
}

pub(super) async fn leases(
    access: StoreAccess<'_>,
    _: Empty,
    reservation: &mut Reservation,
) -> Result<LeaseLeasesResponse> {
    let header = access
        .store
        .header(access.store.read_situation().await?.standing.revision);
    let leases = ids_and_ttls(
        access,
        ReadSource::Session(&access.store.sessions().reads),
        reservation,
    )
    .await?
    .into_iter()
    .map(|(id, _)| LeaseId { id })
    .collect();
    Ok(LeaseLeasesResponse { header, leases })
}

/// Returns the id and the TTL of each lease, in ascending order of ids. Before version 3 of `kv` (`takes_callers` is
/// false), the store returns only the ids, and each TTL is reported as 0.
pub(super) async fn ids_and_ttls(
    access: StoreAccess<'_>,
    source: ReadSource<'_>,
    reservation: &mut Reservation,
) -> Result<Vec<(i64, u64)>> {
    let (mut leases, mut next) = (Vec::new(), Some(i64::MIN));
    while let Some(query) = next.map(Leases) {
        let page = match access.store.takes_callers() {
            true => source.ask(&As(access.caller, query)).await?.value()??,
            false => source
                .ask(&query)
                .await?
                .value()?
                .into_iter()
                .map(|id| (id, 0))
                .collect(),
        };
        reservation.grow(size_of_val(&page[..]))?;
        next = page.last().and_then(|(last, _)| last.checked_add(1));
        leases.extend(page);
    }
    Ok(leases)
}

/// Repeatedly takes the queued renewals, and sends them concurrently in as few commands as possible. Returns when the
/// queue is closed.
pub(super) async fn run_renewals(store: &Store, mut renewals: mpsc::Receiver<Renewal>) {
    let mut batch = Vec::new();
    while renewals.recv_many(&mut batch, IN_FLIGHT_MAX).await > 0 {
        // Renewals wait in the queue during an outage. Drop those whose client has left meanwhile, so that its lease is
        // not extended.
        batch.retain(|it: &Renewal| !it.answers.is_closed());
        store.set_renewing(true);
        let commands = join_all(batch.chunks(RENEWALS_MAX).map(|it| renew_chunk(store, it))).await;
        store.set_renewing(false);
        for (index, renewal) in batch.drain(..).enumerate() {
            let command = commands[index / RENEWALS_MAX]
                .as_ref()
                .map_err(Failure::clone);
            let answer = command.and_then(|(revision, ttls)| {
                let ttl_seconds = ttls.get(index % RENEWALS_MAX).copied().unwrap_or(Ok(0))?;
                store.used_tokens.note(renewal.credential.caller());
                Ok(RenewedLease {
                    id: renewal.id,
                    ttl_seconds,
                    revision: *revision,
                })
            });
            let _ = renewal.answers.send(answer.map_err(Box::new));
        }
    }
}

/// Renews the leases of `batch` in one command. Returns the store's revision, and for each lease its TTL or the store's
/// refusal. The TTL is 0 if the lease has ended.
async fn renew_chunk(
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
