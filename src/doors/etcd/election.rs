//! Implements etcd's `Lock` and `Election` services. A lock works like an election, except that the winner publishes no
//! value.
//!
//! Each candidate puts the key `NAME/LEASE`, which is deleted when its lease expires. The keys form a queue, and the
//! candidate with the oldest key is the leader of the election (not to be confused with a Raft leader). Some client
//! libraries implement locks themselves. They use the same keys, so they can share a lock with the callers of these
//! services.

use super::failure::{COMPACTED, Code, Failure, GONE, Result, TOO_LARGE, TOO_MANY};
use super::lease::grant_with_grace;
use super::metrics::Method;
use super::protocol::ResponseWriter;
use super::protocol::messages::{
    CampaignRequest, CampaignResponse, DeleteRangeRequest, HeaderResponse, KeyValue, LeaderKey,
    LeaderRequest, LeaderResponse, LockResponse, ProclaimRequest, PutRequest, RangeRequest,
    RangeResponse, UnlockRequest,
};
use super::range::{BY_CREATION, range};
use super::store_access::StoreAccess;
use super::txn;
use super::watch::{Hub, RETRY_PAUSE, next_change};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use margay_resources::kv::{
    Compare, Field, Grant, Keys, LONG_KEY_BYTES_MAX, Put, Relation, Step, Txn,
};
use tokio::time::sleep;

pub(super) const LOCK: &str = "v3lockpb.Lock";
pub(super) const ELECTION: &str = "v3electionpb.Election";

/// Returns the failure that the client gets when the handler of `method` has failed. etcd's services for locks and
/// elections pass on a refusal of the store with its text, but with the code `Unknown`. An outage or an overload of the
/// door keeps its code, because that tells a client to try another door.
pub(super) fn service_failure(method: Method, failure: Failure) -> Failure {
    let keeps_code =
        matches!(failure.code, Code::Unavailable | Code::Canceled) || failure == TOO_MANY;
    match matches!(method.service, LOCK | ELECTION) && !keeps_code {
        true => Failure {
            code: Code::Unknown,
            ..failure
        },
        false => failure,
    }
}

/// The TTL of the lease that is granted to a candidate whose request names no lease.
const TTL_SECONDS: u64 = 60;

/// A `Lock` or `Campaign` call that has put its key into the queue.
pub(super) struct Candidate {
    name: Bytes,
    key: Bytes,
    lease: i64,
    /// The revision at which this call put the key.
    put_revision: i64,
    /// Whether this call created the key. If not, the key already existed, normally from an earlier call with the same
    /// lease.
    created_key: bool,
}

impl Candidate {
    /// Puts the candidate's key into the queue. If the request names no lease, grants one first.
    pub(super) async fn enter(access: StoreAccess<'_>, request: CampaignRequest) -> Result<Self> {
        let CampaignRequest { name, lease, value } = request;
        let lease = match lease {
            0 => grant_with_grace(access, Grant::new(TTL_SECONDS)).await?.id,
            lease => lease,
        };
        let suffix = format!(
            "/{}{:x}",
            if lease < 0 { "-" } else { "" },
            lease.unsigned_abs()
        );
        let key = Bytes::from([&name, suffix.as_bytes()].concat());
        let put = PutRequest {
            key: key.clone(),
            value,
            lease,
            prev_kv: true,
            ..PutRequest::default()
        };
        let put = txn::put(access, put, &mut access.store.pool.reserve()).await?;
        Ok(Self {
            name: key.slice(..name.len()),
            key,
            lease,
            put_revision: put.header.map_or(0, |it| it.revision),
            created_key: put.prev_kv.is_none(),
        })
    }

    /// Waits until this candidate is the leader. `disconnected` is a future that completes when the client disconnects.
    /// If the client disconnects or the wait fails, tries to remove the candidate's key from the queue.
    pub(super) async fn campaign(
        self,
        access: StoreAccess<'_>,
        hub: &Hub,
        disconnected: impl Future<Output = ()>,
    ) -> Result<CampaignResponse> {
        let outcome = tokio::select! {
            outcome = Box::pin(self.wait(access, hub)) => outcome,
            () = disconnected => Err(GONE),
        };
        if outcome.is_err() {
            // If leaving fails, the key is still deleted when its lease expires.
            let _ = Box::pin(self.leave(access)).await;
        }
        let (
            Self {
                name, key, lease, ..
            },
            QueuePosition {
                revision, created, ..
            },
        ) = (self, outcome?);
        let leader = Some(LeaderKey {
            name,
            key,
            rev: created,
            lease,
        });
        Ok(CampaignResponse {
            header: access.store.header(revision),
            leader,
        })
    }

    async fn wait(&self, access: StoreAccess<'_>, hub: &Hub) -> Result<QueuePosition> {
        loop {
            let position = self.read_position(access).await?;
            let Some(ahead) = &position.ahead else {
                return Ok(position);
            };
            // Watch only the predecessor's key and this candidate's key, so that a departure does not wake the whole
            // queue.
            let keys = [&ahead.key, &self.key].map(|it| (it.clone(), Bytes::new()));
            next_change(access.store, hub, keys.into(), position.revision).await?;
        }
    }

    async fn read_position(&self, access: StoreAccess<'_>) -> Result<QueuePosition> {
        let request = RangeRequest {
            keys_only: true,
            ..queue_request(&self.name)
        };
        let (revision, mut queue) = read_with_retry(access, &request).await?;
        let own_index = queue.iter().position(|it| it.key == self.key);
        let own_index =
            own_index.ok_or_else(|| Failure::new(Code::Unknown, "mutex: session is expired"))?;
        let created = queue[own_index].create_revision;
        queue.truncate(own_index);
        Ok(QueuePosition {
            revision,
            created,
            ahead: queue.pop(),
        })
    }

    /// Deletes the candidate's key, unless another call may hold the leadership through that key.
    ///
    /// Calls with the same name and lease share one key. So the key is deleted only if both of these hold:
    ///
    /// * The key is unmodified since this call put it. A modification may mean that a later call uses the key.
    /// * This call created the key, or another key is still ahead in the queue. A key ahead proves that no earlier call
    ///   has become the leader through the shared key.
    async fn leave(&self, access: StoreAccess<'_>) -> Result<()> {
        let ahead = match self.created_key {
            true => None,
            false => Some(self.read_position(access).await?.ahead.ok_or(GONE)?),
        };
        let mut txn = only_if(
            &self.key,
            Field::Modified(self.put_revision),
            Txn::delete(Keys::One(&self.key)),
        );
        if let Some(ahead) = &ahead {
            txn = only_if(&ahead.key, Field::Created(ahead.create_revision), txn);
        }
        txn::commit(access, txn.into()).await?;
        Ok(())
    }
}

/// A candidate's position in the queue at some revision.
struct QueuePosition {
    revision: u64,
    /// The revision at which the candidate's key was created.
    created: i64,
    /// The key directly ahead in the queue, or `None` if the candidate is the leader.
    ahead: Option<KeyValue>,
}

impl From<CampaignResponse> for LockResponse {
    fn from(CampaignResponse { header, leader }: CampaignResponse) -> Self {
        let key = leader.unwrap_or_default().key;
        Self { header, key }
    }
}

pub(super) async fn unlock(
    access: StoreAccess<'_>,
    request: UnlockRequest,
    reservation: &mut Reservation,
) -> Result<HeaderResponse> {
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    let header = txn::delete(access, delete, reservation).await?.header;
    Ok(HeaderResponse { header })
}

/// Replaces the value of the leader's key. Fails if that key has been deleted since the leader was elected.
pub(super) async fn proclaim(
    access: StoreAccess<'_>,
    request: ProclaimRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let leader = require_leader_key(request.leader)?;
    let mut put = Put::new(&leader.key, &request.value);
    // `None` keeps the current lease of the key.
    put.lease = None;
    let txn = only_if(
        &leader.key,
        Field::Created(leader.rev),
        Step::Put(put).into(),
    );
    let committed = txn::commit(access, txn.into()).await?;
    let header = access.store.header(committed.revision);
    match committed.has_succeeded() {
        true => Ok(HeaderResponse { header }),
        false => Err(Failure::new(Code::Unknown, "election: not leader")),
    }
}

/// Gives up the leadership. etcd's resign request is encoded like a `ProclaimRequest` without the value, so that type
/// is reused.
pub(super) async fn resign(
    access: StoreAccess<'_>,
    request: ProclaimRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let LeaderKey { key, rev, .. } = require_leader_key(request.leader)?;
    let txn = only_if(&key, Field::Created(rev), Txn::delete(Keys::One(&key)));
    let header = access
        .store
        .header(txn::commit(access, txn.into()).await?.revision);
    Ok(HeaderResponse { header })
}

pub(super) async fn leader(
    access: StoreAccess<'_>,
    request: LeaderRequest,
    reservation: &mut Reservation,
) -> Result<LeaderResponse> {
    let leader_request = RangeRequest {
        limit: 1,
        ..queue_request(&request.name)
    };
    let RangeResponse {
        header, mut kvs, ..
    } = range(access, leader_request, reservation).await?;
    let kv = Some(
        kvs.pop()
            .ok_or_else(|| Failure::new(Code::Unknown, "election: no leader"))?,
    );
    Ok(LeaderResponse { header, kv })
}

/// Streams the current leader to the client, and then each change of the leader or of its value. Changes are skipped if
/// they are compacted before the stream reaches them.
pub(super) async fn observe(
    access: StoreAccess<'_>,
    hub: &Hub,
    request: LeaderRequest,
    writer: &mut ResponseWriter,
) -> Result<()> {
    let mut leader_request = RangeRequest {
        limit: 1,
        ..queue_request(&request.name)
    };
    if request.name.len() > LONG_KEY_BYTES_MAX {
        return Err(TOO_LARGE);
    }
    drop(request);
    let mut last_sent = None;
    loop {
        let (revision, mut found) = match read_with_retry(access, &leader_request).await {
            Err(failure) if failure == COMPACTED => {
                // The requested revision is gone. Revision 0 reads the current state.
                leader_request.revision = 0;
                continue;
            }
            read => read?,
        };
        if let Some(kv) = found.pop()
            && last_sent.replace((kv.key.clone(), kv.mod_revision))
                != Some((kv.key.clone(), kv.mod_revision))
        {
            let mut reservation = hub.pool.reserve();
            while reservation.resize(kv.value.len()).is_err() {
                sleep(RETRY_PAUSE).await;
            }
            writer
                .send(LeaderResponse {
                    header: access.store.header(revision),
                    kv: Some(kv),
                })
                .await?;
        }
        let ranges = vec![(leader_request.key.clone(), leader_request.range_end.clone())];
        leader_request.revision = next_change(access.store, hub, ranges, revision)
            .await?
            .cast_signed();
    }
}

/// Returns the request that reads the keys of an election, oldest first.
fn queue_request(name: &[u8]) -> RangeRequest {
    RangeRequest {
        key: [name, b"/"].concat().into(),
        // `0` is the byte after `/`, so the range holds the keys that begin with `NAME/`.
        range_end: [name, b"0"].concat().into(),
        sort_target: BY_CREATION,
        ..RangeRequest::default()
    }
}

/// Reads a range, and returns the revision at which it was read, and its keys and values. Retries while the keyspace is
/// unavailable or overloaded, so that a short outage does not end a client's wait for an election.
async fn read_with_retry(
    access: StoreAccess<'_>,
    request: &RangeRequest,
) -> Result<(u64, Vec<KeyValue>)> {
    loop {
        match range(access, request.clone(), &mut access.store.pool.reserve()).await {
            Err(failure) if failure.code == Code::Unavailable || failure == TOO_MANY => {
                sleep(RETRY_PAUSE).await
            }
            read => {
                let RangeResponse { header, kvs, .. } = read?;
                let current = header.map_or(0, |it| it.revision);
                let revision = if request.revision > 0 {
                    request.revision
                } else {
                    current
                };
                return Ok((revision.cast_unsigned(), kvs));
            }
        }
    }
}

/// Returns a transaction that runs `then` only if the given field of `key` has the value in `field`.
fn only_if<'a>(key: &'a [u8], field: Field<'a>, then: Txn<'a>) -> Txn<'a> {
    let compare = Compare::new(Keys::One(key), field, Relation::Equal);
    Txn::when(vec![compare], then, Txn::default())
}

fn require_leader_key(leader: Option<LeaderKey>) -> Result<LeaderKey> {
    leader.ok_or_else(|| Failure::new(Code::Unknown, "\"leader\" field must be provided"))
}
