//! Implements etcd's `Put`, `DeleteRange`, `Txn` and `Compact` calls.
//!
//! A put, deletion or transaction becomes one transaction of the state machine `kv`, except that the module `put_batch`
//! may combine small puts.
//!
//! The state machine's output contains no keys or values. If the response needs them (for a range read, or for
//! `prev_kv`), they are read afterwards from the history of revisions that `kv` keeps.

use super::failure::{Code, Failure, Result, TIMED_OUT, TOO_LARGE};
use super::pending_puts::BatchOutcome;
use super::protocol::messages::{
    self, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, KeyValue,
    PutRequest, PutResponse, RangeRequest, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use super::put_batch;
use super::range::{positive, range_before};
use super::store::Store;
use super::store_access::{ReadSource, StoreAccess};
use super::upload;
use super::validation::Operation;
use crate::memory_pool::Reservation;
use bytes::Bytes;
use margay_resources::kv::{
    As, Check, Committed, Compact, Compare, Field, Position, Refused, Relation, Step, Transaction,
    Txn,
};
use margay_resources::kv::{KEY_BYTES_MAX, Keys};
use prost::Message;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::timeout;

/// The most comparisons and reads that a transaction may contain and still count as a release.
const RELEASE_CHECKS_MAX: usize = 4;

/// Handles `Put`. Tries to add the put to a batch. Otherwise sends it alone, within the rest of the call's timeout.
pub(super) async fn put(
    access: StoreAccess<'_>,
    request: PutRequest,
    reservation: &mut Reservation,
) -> Result<PutResponse> {
    let (operation, bytes) = (Operation::Put(&request), request.encoded_len());
    check_request(access.store, operation, bytes)?;
    match put_batch::join_batch(access, &request, bytes).await {
        BatchOutcome::Answered(revision) => Ok(PutResponse {
            header: access.store.header(revision?),
            prev_kv: None,
        }),
        BatchOutcome::SendAlone(Duration::ZERO) => {
            Box::pin(put_alone(access, &request, reservation)).await
        }
        BatchOutcome::SendAlone(spent) => {
            let time_left = access.store.settings.timeout.checked_sub(spent);
            let time_left = time_left.ok_or(TIMED_OUT)?;
            let alone = Box::pin(timeout(time_left, put_alone(access, &request, reservation)));
            alone.await.map_err(|_| TIMED_OUT)?
        }
    }
}

async fn put_alone(
    access: StoreAccess<'_>,
    request: &PutRequest,
    reservation: &mut Reservation,
) -> Result<PutResponse> {
    let mut builder = run(
        access,
        Operation::Put(request),
        request.encoded_len(),
        reservation,
    )
    .await?;
    let mut response = builder.put(request).await?;
    response.header = builder.header();
    Ok(response)
}

pub(super) async fn delete(
    access: StoreAccess<'_>,
    request: DeleteRangeRequest,
    reservation: &mut Reservation,
) -> Result<DeleteRangeResponse> {
    let mut builder = run(
        access,
        Operation::Delete(&request),
        request.encoded_len(),
        reservation,
    )
    .await?;
    let mut response = builder.delete(&request).await?;
    response.header = builder.header();
    Ok(response)
}

pub(super) async fn txn(
    access: StoreAccess<'_>,
    request: TxnRequest,
    reservation: &mut Reservation,
) -> Result<TxnResponse> {
    let operation = Operation::Txn(&request);
    let respond = async |mut builder: ResponseBuilder<'_>| {
        let mut response = builder.txn(&request).await?;
        response.header = builder.header();
        Ok(response)
    };
    let at_leader =
        async { respond(run(access, operation, request.encoded_len(), reservation).await?).await };
    if !operation.is_serializable() {
        return at_leader.await;
    }
    // As for a serializable range, ask the leader while there is one, and otherwise start again with any replica.
    tokio::select! {
        biased;
        () = access.store.leader_lost() => {}
        response = at_leader => return response,
    }
    reservation.resize(0)?;
    let builder = Box::pin(run_at_any_replica(access, operation, reservation)).await?;
    respond(builder).await
}

pub(super) async fn compact(
    access: StoreAccess<'_>,
    request: CompactionRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let compact = Compact(positive(request.revision).unwrap_or(0));
    let revision = match access
        .call_in(&access.store.sessions().upkeep, compact)
        .await?
    {
        // etcd accepts a first compaction at revision 0, because its compacted revision starts at -1. In `kv` it starts
        // at 0, so `kv` refuses. Report success, as etcd would.
        Err(Refused::Compacted(0)) if request.revision == 0 => {
            access.store.read_situation().await?.standing.revision
        }
        compacted => compacted?,
    };
    let header = access.store.header(revision);
    Ok(HeaderResponse { header })
}

/// Validates a request, and checks `bytes`, its encoded size, against `write_bytes`. As in etcd, a transaction of
/// ranges is exempt from that limit.
fn check_request(store: &Store, operation: Operation<'_>, bytes: usize) -> Result<()> {
    let limits = store.settings.limits();
    operation.check(limits.operations)?;
    match bytes > limits.write_bytes && !operation.has_only_ranges(|_| true) {
        true => Err(TOO_LARGE),
        false => Ok(()),
    }
}

/// Validates and runs an operation as one transaction. `bytes` is the size of the request. Returns the builder for the
/// response.
async fn run<'a>(
    access: StoreAccess<'a>,
    operation: Operation<'_>,
    bytes: usize,
    reservation: &'a mut Reservation,
) -> Result<ResponseBuilder<'a>> {
    check_request(access.store, operation, bytes)?;
    let transaction = to_transaction(operation)?;
    let committed = if upload::is_needed(access.store, &transaction, bytes) {
        Box::pin(upload::commit(access, &transaction)).await?
    } else if transaction
        .txn
        .steps
        .iter()
        .any(|it| matches!(it, Step::Put(_) | Step::Delete(_)))
    {
        commit(access, transaction).await?
    } else {
        Box::pin(run_read_only(access, transaction)).await?
    };
    Ok(ResponseBuilder::new(access.store, reservation, committed))
}

/// Validates a transaction of serializable ranges, and runs it at any replica. The result may be stale.
async fn run_at_any_replica<'a>(
    access: StoreAccess<'a>,
    operation: Operation<'_>,
    reservation: &'a mut Reservation,
) -> Result<ResponseBuilder<'a>> {
    operation.check(access.store.settings.limits().operations)?;
    let sessions = access.store.sessions();
    let source = ReadSource::Replica(&sessions.replica);
    let committed = query(access, source, to_transaction(operation)?).await??;
    Ok(ResponseBuilder {
        is_leaderless: true,
        ..ResponseBuilder::new(access.store, reservation, committed)
    })
}

fn to_transaction(operation: Operation<'_>) -> Result<Transaction<'_>> {
    let mut transaction = Transaction::from(translate(operation)?);
    collect_reads(operation, &mut transaction.reads)?;
    Ok(transaction)
}

/// Runs a transaction that fits into one command. Names the caller if the store's version supports that.
pub(super) async fn commit(
    access: StoreAccess<'_>,
    transaction: Transaction<'_>,
) -> Result<Committed> {
    let sessions = access.store.sessions();
    let session = match is_release(&transaction.txn) {
        true => &sessions.upkeep,
        false => &sessions.writes,
    };
    Ok(match access.store.takes_callers() {
        true => session.call(&As(access.caller, transaction)).await??,
        false => session.call(&transaction.txn).await??,
    })
}

/// Returns whether `txn` looks like the release of a lock: it deletes one key, perhaps under a few conditions.
///
/// Only such transactions may use the session `upkeep`. An overloaded leader may refuse the deletion of a range or of
/// many keys like a put, and the releases behind it in the session would then wait too.
fn is_release(txn: &Txn<'_>) -> bool {
    let (mut deletions, mut others) = (0, 0);
    for step in &txn.steps {
        match step {
            Step::Delete(Keys::One(key)) if key.len() <= KEY_BYTES_MAX => deletions += 1,
            Step::Read(_) => others += 1,
            Step::If { compares, .. } => others += compares.len().max(1),
            Step::Put(_) | Step::Delete(_) | _ => return false,
        }
    }
    deletions == 1 && others <= RELEASE_CHECKS_MAX
}

/// Runs a read-only transaction as a query. Falls back to a command if the transaction compares too many keys for a
/// query.
async fn run_read_only(access: StoreAccess<'_>, transaction: Transaction<'_>) -> Result<Committed> {
    let sessions = access.store.sessions();
    let source = ReadSource::Session(&sessions.reads);
    match query(access, source, transaction.clone()).await? {
        Err(Refused::TooLarge) => commit(access, transaction).await,
        checked => Ok(checked?),
    }
}

/// Evaluates a read-only transaction at `source`. Names the caller if the store's version supports that.
async fn query(
    access: StoreAccess<'_>,
    source: ReadSource<'_>,
    transaction: Transaction<'_>,
) -> Result<std::result::Result<Committed, Refused>> {
    Ok(match access.store.takes_callers() {
        true => source.ask(&As(access.caller, transaction)).await?.value()?,
        false => source.ask(&Check(transaction.txn)).await?.value()?,
    })
}

/// Adds to `reads` the key ranges that the response may reveal, in either branch of a transaction. The state machine
/// checks the caller's right to read them.
fn collect_reads<'a>(operation: Operation<'a>, reads: &mut Vec<Keys<'a>>) -> Result<()> {
    match operation {
        Operation::Range(it) => reads.push(Keys::of_range(&it.key, &it.range_end)),
        Operation::Delete(it) if it.prev_kv => reads.push(Keys::of_range(&it.key, &it.range_end)),
        Operation::Put(it) if it.prev_kv => reads.push(Keys::One(&it.key)),
        Operation::Delete(_) | Operation::Put(_) => {}
        Operation::Txn(txn) => {
            for op in txn.success.iter().chain(&txn.failure) {
                collect_reads(Operation::of(op)?, reads)?;
            }
        }
    }
    Ok(())
}

/// Converts an etcd operation to a transaction of `kv`. A range read becomes `Step::Read`, which only checks that the
/// requested revision is readable.
fn translate(operation: Operation<'_>) -> Result<Txn<'_>> {
    Ok(match operation {
        Operation::Range(range) => Step::Read(positive(range.revision).unwrap_or(0)).into(),
        Operation::Delete(delete) => Txn::delete(Keys::of_range(&delete.key, &delete.range_end)),
        Operation::Put(request) => Step::Put(put_batch::to_kv_put(request)).into(),
        Operation::Txn(txn) => {
            let compares = txn
                .compare
                .iter()
                .map(translate_compare)
                .collect::<Result<_>>()?;
            Txn::when(
                compares,
                translate_branch(&txn.success)?,
                translate_branch(&txn.failure)?,
            )
        }
    })
}

fn translate_branch(branch: &[RequestOp]) -> Result<Txn<'_>> {
    branch.iter().try_fold(Txn::default(), |all, op| {
        Ok(all.and(translate(Operation::of(op)?)?))
    })
}

/// Converts an etcd comparison. The arrays `fields` and `relations` are indexed by etcd's enum values.
fn translate_compare(compare: &messages::Compare) -> Result<Compare<'_>> {
    fn pick<T: Copy>(all: &[T], number: i32) -> Result<T> {
        let found = usize::try_from(number)
            .ok()
            .and_then(|at| all.get(at).copied());
        found.ok_or_else(|| {
            Failure::new(
                Code::InvalidArgument,
                "unknown target or result of a comparison",
            )
        })
    }
    let fields = [
        Field::Version(compare.version),
        Field::Created(compare.create_revision),
        Field::Modified(compare.mod_revision),
        Field::Value(&compare.value),
        Field::Lease(compare.lease),
    ];
    let relations = [
        Relation::Equal,
        Relation::Greater,
        Relation::Less,
        Relation::NotEqual,
    ];
    let (field, relation) = (
        pick(&fields, compare.target)?,
        pick(&relations, compare.result)?,
    );
    Ok(Compare::new(
        Keys::of_range(&compare.key, &compare.range_end),
        field,
        relation,
    ))
}

/// Builds the response to a committed transaction. It walks through the request along the branches that were taken, and
/// consumes one entry of `committed.steps` for each condition and operation.
struct ResponseBuilder<'a> {
    store: &'a Store,
    reservation: &'a mut Reservation,
    committed: Committed,
    /// The number of entries of `committed.steps` that were consumed.
    steps_consumed: usize,
    /// The position (revision, and number within it) of the first change that the walk has not passed yet. A read just
    /// before this position sees the state at the current point of the transaction.
    next_change: Position,
    /// Whether any replica may answer the reads, instead of only the leader.
    is_leaderless: bool,
}

impl<'a> ResponseBuilder<'a> {
    fn new(store: &'a Store, reservation: &'a mut Reservation, committed: Committed) -> Self {
        Self {
            store,
            reservation,
            next_change: Position::after(committed.revision - u64::from(committed.changes > 0)),
            steps_consumed: 0,
            committed,
            is_leaderless: false,
        }
    }

    fn header(&self) -> Option<ResponseHeader> {
        self.store.header(self.committed.revision)
    }

    /// Returns the header for an operation inside a transaction. Only its revision is set. That is the previous
    /// revision until the transaction's first change, and the new revision from then on.
    fn inner_header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            revision: (self.next_change.revision - u64::from(self.next_change.change == 0))
                .cast_signed(),
            ..ResponseHeader::default()
        })
    }

    /// Consumes and returns the result of the next step. For a write, that is the number of changed keys. For a
    /// condition, it is 1 if the condition held, and otherwise 0.
    fn take_step(&mut self) -> u32 {
        self.steps_consumed += 1;
        self.committed
            .steps
            .get(self.steps_consumed - 1)
            .copied()
            .unwrap_or_default()
    }

    /// Reads a range at the request's revision. If the request names none, reads it as it was at this point of the
    /// transaction.
    ///
    /// If the read fails but the transaction has made changes, the client must not conclude that nothing was written.
    /// The error then either says that the write was applied, or is a timeout, which leaves the outcome open.
    async fn read(&mut self, request: &RangeRequest) -> Result<messages::RangeResponse> {
        let position = positive(request.revision).map_or(self.next_change, Position::after);
        let read = Box::pin(range_before(
            self.store,
            request,
            position,
            self.is_leaderless,
            self.reservation,
        ))
        .await;
        read.map_err(|failure| match failure {
            _ if self.committed.changes == 0 => failure,
            _ if failure == TOO_LARGE => Failure::new(
                Code::Unknown,
                "the write was applied, but its answer is too large for the door's --memory-budget",
            ),
            _ => TIMED_OUT,
        })
    }

    /// Returns the keys and values of a range as they were before the transaction's next change.
    async fn read_previous(&mut self, key: &Bytes, range_end: &Bytes) -> Result<Vec<KeyValue>> {
        let request = RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..RangeRequest::default()
        };
        Ok(self.read(&request).await?.kvs)
    }

    async fn put(&mut self, request: &PutRequest) -> Result<PutResponse> {
        let prev_kv = match request.prev_kv {
            true => self.read_previous(&request.key, &Bytes::new()).await?.pop(),
            false => None,
        };
        self.next_change.change += self.take_step();
        let header = self.inner_header();
        Ok(PutResponse { header, prev_kv })
    }

    async fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        let deleted = self.take_step();
        let prev_kvs = match request.prev_kv && deleted > 0 {
            true => self.read_previous(&request.key, &request.range_end).await?,
            false => Vec::new(),
        };
        self.next_change.change += deleted;
        Ok(DeleteRangeResponse {
            header: self.inner_header(),
            deleted: deleted.into(),
            prev_kvs,
        })
    }

    /// Builds the response of a possibly nested transaction. The future is boxed because the function is recursive.
    fn txn<'r>(
        &'r mut self,
        request: &'r TxnRequest,
    ) -> Pin<Box<dyn Future<Output = Result<TxnResponse>> + Send + 'r>> {
        Box::pin(async move {
            let succeeded = self.take_step() == 1;
            let mut responses = Vec::new();
            for op in if succeeded {
                &request.success
            } else {
                &request.failure
            } {
                let mut response = ResponseOp::default();
                match Operation::of(op)? {
                    Operation::Put(it) => response.response_put = Some(self.put(it).await?.into()),
                    Operation::Delete(it) => {
                        response.response_delete_range = Some(self.delete(it).await?.into())
                    }
                    Operation::Txn(it) => response.response_txn = Some(self.txn(it).await?.into()),
                    Operation::Range(it) => {
                        self.take_step();
                        let mut range = self.read(it).await?;
                        range.header = self.inner_header();
                        response.response_range = Some(range.into());
                    }
                }
                responses.push(response);
            }
            Ok(TxnResponse {
                header: Some(ResponseHeader::default()),
                succeeded,
                responses,
            })
        })
    }
}
