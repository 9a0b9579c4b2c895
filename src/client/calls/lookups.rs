//! Implements the calls that need several requests to the client's driver: looking up a keyspace, and creating and
//! accepting tokens. The functions need no async runtime, so the blocking client and the Tokio client share them.
//!
//! A *token* records up to which index a client has seen the logs of some Raft groups. Another client that accepts the
//! token reads no older state. An index is meaningful only in the log that it came from, so a token has two more values
//! for each group:
//!
//! * The *stamp* distinguishes different groups that were given the same id.
//! * The *recovery number* changes with each forced recovery, in which an operator lets the group continue without its
//!   quorum. A recovery may discard log entries.
//!
//! On request, a group reports its `Identity`: these two values, and the name that its state machine declares.

use crate::calls::answer::{AnswerReceiver, AnswerSender, answer_channel};
use crate::calls::fate::{Fate, Reply};
use crate::calls::request::{Request, Result};
use crate::encoded::MachineNames;
use crate::error::{ClientError, TokenError};
use crate::protocol::is_count;
use crate::strategy::ReadAt;
use margay_machine::Machine;
use margay_resources::READY_NAMES;
use margay_types::{ClusterId, GroupId, Index, Stamp};
use margay_wire::Refusal;
use margay_wire::admin::{SlotMap, Slots};
use margay_wire::client::{Identity, Position, Token};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum number of groups that `identify` queries concurrently.
const CONCURRENT_GROUPS_MAX: usize = 256;

/// The names of built-in state machines under which a server may have registered a custom machine instead. For these
/// names, the client must ask the group which machine it runs.
const REPLACEABLE_MACHINES: [&str; 3] = ["lock", "queue", "kv"];

/// The request queue of a client's driver (the thread or task that does its I/O).
pub(crate) trait RequestQueue: Sync {
    /// Adds a request to the queue.
    fn put(&self, request: Request) -> impl Future<Output = Result<()>> + Send;
    /// Returns the error to report when the driver has ended.
    fn closed_error(&self) -> ClientError;
    /// Returns two settings for a call that begins now. The first selects the replica that answers a call without a
    /// session. The second is the call's deadline.
    fn read_at_and_deadline(&self) -> (ReadAt, u64);
}

/// A cache of the stamps of groups. A group's stamp never changes, so it has to be fetched only once.
#[derive(Debug, Default)]
pub(crate) struct StampCache(Mutex<BTreeMap<GroupId, Stamp>>);

/// Sends the request that `make` builds around an answer channel, and waits for the answer.
async fn request<T>(
    queue: &impl RequestQueue,
    make: impl FnOnce(AnswerSender<T>) -> Request,
) -> Result<T> {
    let (answer, receiver) = answer_channel();
    queue.put(make(answer)).await?;
    receiver.await.ok_or_else(|| queue.closed_error())
}

/// Returns the id of the cluster that the client is connected to.
pub(crate) async fn fetch_cluster_id(queue: &impl RequestQueue) -> Result<ClusterId> {
    let only = Some(GroupId::SYSTEM);
    Ok(request(queue, |answer| Request::Positions(only, answer))
        .await?
        .0)
}

/// Fetches the stamp of a group.
pub(crate) async fn fetch_stamp(queue: &impl RequestQueue, group: GroupId) -> Result<Stamp> {
    let reply = identify(queue, &[(group, Index::ZERO)]).await?.remove(0)?;
    Ok(identity_of(&reply)?.stamp)
}

/// Asks each group for its `Identity`, and returns the replies in the order of `groups`.
///
/// Each group is paired with a log index to check. If `Reply::index` is lower than that index, the group's log has not
/// reached it. Pass `Index::ZERO` to check nothing.
async fn identify(
    queue: &impl RequestQueue,
    groups: &[(GroupId, Index)],
) -> Result<Vec<Result<Reply>>> {
    let ((read_at, deadline_ns), mut replies) = (queue.read_at_and_deadline(), Vec::new());
    for chunk in groups.chunks(CONCURRENT_GROUPS_MAX) {
        let mut receivers: Vec<AnswerReceiver<Fate>> = Vec::new();
        for &position in chunk {
            let (answer, receiver) = answer_channel();
            let identify = Request::Identify {
                position,
                read_at,
                deadline_ns,
                answer,
            };
            queue.put(identify).await?;
            receivers.push(receiver);
        }
        for receiver in receivers {
            replies.push(
                receiver
                    .await
                    .ok_or_else(|| queue.closed_error())?
                    .into_result(),
            );
        }
    }
    Ok(replies)
}

/// Returns those groups of `positions` that are neither in the cluster map nor known to be deleted, even after fetching
/// a newer map. The caller should not query them, because such a query would wait until its deadline for the group to
/// be created.
async fn unmapped(
    queue: &impl RequestQueue,
    positions: &[(GroupId, Index)],
) -> Result<Vec<GroupId>> {
    let request_unmapped =
        |answer| Request::Unmapped(positions.iter().map(|it| it.0).collect(), answer);
    if positions.is_empty() || request(queue, request_unmapped).await?.is_empty() {
        return Ok(Vec::new());
    }
    let request_newer_map = |answer| Request::Map {
        keyspace: None,
        deadline_ns: queue.read_at_and_deadline().1,
        answer,
    };
    request(queue, request_newer_map).await??;
    request(queue, request_unmapped).await
}

fn identity_of(reply: &Reply) -> Result<Identity<'_>> {
    Identity::decode(&reply.bytes).map_err(|error| ClientError::BadAnswer(error.to_string()))
}

/// Returns the slots of a keyspace, which map its keys to groups. Fails if the keyspace runs a state machine other than
/// `M`, judging by the machines' names.
///
/// The cluster map has the name under which the server has registered the machine. That name is enough to accept the
/// keyspace in two cases:
///
/// * It equals `M::NAME`.
/// * `M` declares no name, and the registered name is not that of a built-in machine.
///
/// Otherwise the group is asked for the name that its machine declares. The group is also asked if the registered name
/// is in `REPLACEABLE_MACHINES`.
pub(crate) async fn fetch_slots<M: Machine>(
    queue: &impl RequestQueue,
    slot_map: &SlotMap,
    name: &str,
) -> Result<Slots> {
    let no_keyspace = || ClientError::NoKeyspace(name.to_owned());
    let keyspace = slot_map.map.keyspace(name).ok_or_else(no_keyspace)?;
    let slots = slot_map.slots_of(name).ok_or_else(no_keyspace)?;
    let is_built_in = READY_NAMES.contains(&keyspace.machine.as_str());
    let is_replaceable = REPLACEABLE_MACHINES.contains(&keyspace.machine.as_str());
    if M::NAME.map_or(!is_built_in, |own| own == keyspace.machine) && !is_replaceable {
        return Ok(slots);
    }
    // The registered name does not settle the question, so ask the group which machine it runs.
    let group = *keyspace.groups.first().ok_or_else(no_keyspace)?;
    let reply = identify(queue, &[(group, Index::ZERO)]).await?.remove(0);
    let is_other_machine = match reply {
        Err(ClientError::Refused(Refusal::VersionRefused)) => {
            is_built_in && M::NAME.is_some_and(|own| own != keyspace.machine)
        }
        reply => identity_of(&reply?)?.machine != M::NAME,
    };
    match is_other_machine {
        true => Err(ClientError::OtherMachine {
            keyspace: name.to_owned(),
            machine: keyspace.machine.clone(),
        }),
        false => Ok(slots),
    }
}

/// Returns the slots of a keyspace, which map its keys to groups, and the two names of its state machine. One is the
/// name under which the server has registered the machine, and the other is the name that the machine declares.
pub(crate) async fn fetch_machine(
    queue: &impl RequestQueue,
    slot_map: &SlotMap,
    name: &str,
) -> Result<(Slots, MachineNames)> {
    let no_keyspace = || ClientError::NoKeyspace(name.to_owned());
    let keyspace = slot_map.map.keyspace(name).ok_or_else(no_keyspace)?;
    let slots = slot_map.slots_of(name).ok_or_else(no_keyspace)?;
    let group = *keyspace.groups.first().ok_or_else(no_keyspace)?;
    let registered = keyspace.machine.clone();
    let reply = identify(queue, &[(group, Index::ZERO)]).await?.remove(0)?;
    let own = identity_of(&reply)?.machine.map(str::to_owned);
    Ok((slots, MachineNames { registered, own }))
}

impl StampCache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Stamp>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a token for everything that the client has seen of the group `only`, or of all groups if `only` is
    /// `None`.
    pub(crate) async fn token(
        &self,
        queue: &impl RequestQueue,
        only: Option<GroupId>,
    ) -> Result<Token> {
        let (cluster, mut seen) = request(queue, |answer| Request::Positions(only, answer)).await?;
        // A token needs each group's recovery number. Until a session or a token has revealed that number, `seen` holds
        // a stand-in: how many recoveries the group has had. So ask the groups with such a stand-in, and those whose
        // stamp is not cached.
        let lacks_number = |recovery: u32| recovery > 0 && is_count(recovery);
        let to_identify: Vec<(GroupId, Index)> = seen
            .iter()
            .filter(|(group, it)| lacks_number(it.0) || !self.lock().contains_key(group))
            .map(|(group, _)| (*group, Index::ZERO))
            .collect();
        for ((group, _), reply) in to_identify.iter().zip(identify(queue, &to_identify).await?) {
            if reply != Err(ClientError::Refused(Refusal::NotFound)) {
                let reply = reply?;
                let identity = identity_of(&reply)?;
                self.lock().insert(*group, identity.stamp);
                if let Some((recovery, _)) = seen.get_mut(group).filter(|it| lacks_number(it.0)) {
                    *recovery = identity.recovery;
                }
            }
        }
        let stamps = self.lock();
        let positions = seen.into_iter().filter_map(|(group, (recovery, index))| {
            Some(Position::new(group, *stamps.get(&group)?, recovery, index))
        });
        Ok(Token::new(cluster, positions.collect()))
    }

    /// Accepts a token: checks it against its groups, and makes the client's later queries wait for the token's
    /// indexes. If one position is invalid, the whole token is rejected, because an index that is never reached would
    /// block all queries of its group.
    ///
    /// Deleted or unknown groups are tolerated, as long as the token also names a group that exists.
    pub(crate) async fn accept_token(
        &self,
        queue: &impl RequestQueue,
        token: &Token,
    ) -> core::result::Result<(), TokenError> {
        let (cluster, seen) = request(queue, |answer| Request::Positions(None, answer)).await?;
        if token.cluster() != cluster {
            return Err(TokenError::OtherCluster);
        }
        let is_already_seen = |it: &Position| {
            let (recovery, index) = seen.get(&it.group).copied().unwrap_or_default();
            self.lock().get(&it.group) == Some(&it.stamp)
                && it.recovery == recovery
                && it.index <= index
        };
        let mut to_check: Vec<&Position> = token
            .positions()
            .iter()
            .filter(|it| !is_already_seen(it))
            .collect();
        let positions = |to_check: &[&Position]| -> Vec<(GroupId, Index)> {
            to_check.iter().map(|it| (it.group, it.index)).collect()
        };
        let unmapped = unmapped(queue, &positions(&to_check)).await?;
        let mut absent_errors: Vec<TokenError> =
            unmapped.iter().copied().map(TokenError::NoGroup).collect();
        let unchecked: Vec<&Position> = to_check
            .extract_if(.., |it| unmapped.contains(&it.group))
            .collect();
        for (position, reply) in to_check
            .iter()
            .zip(identify(queue, &positions(&to_check)).await?)
        {
            match check_position(position, reply) {
                Ok(()) => self.lock().extend([(position.group, position.stamp)]),
                Err(deleted @ TokenError::Deleted(_)) => absent_errors.push(deleted),
                Err(error) => return Err(error),
            }
        }
        // Tolerate groups that are deleted or unknown, unless the token has no others. Its creator may not have known
        // that one of its keyspaces was deleted.
        if absent_errors.len() == token.positions().len()
            && let Some(error) = absent_errors.pop()
        {
            return Err(error);
        }
        // A group may be unknown only because the map is out of date. So accept its position unchecked, and let queries
        // wait for it too.
        self.lock()
            .extend(unchecked.iter().map(|it| (it.group, it.stamp)));
        Ok(queue
            .put(Request::AtLeast(token.positions().to_vec()))
            .await?)
    }
}

/// Checks one position of a token against its group's reply to `identify`.
fn check_position(
    position: &Position,
    reply: Result<Reply>,
) -> core::result::Result<(), TokenError> {
    let group = position.group;
    let reply = match reply {
        Err(ClientError::Refused(Refusal::NotFound)) => return Err(TokenError::Deleted(group)),
        reply => reply?,
    };
    let identity = identity_of(&reply)?;
    if (identity.stamp, identity.recovery) != (position.stamp, position.recovery) {
        return Err(TokenError::OtherHistory(group));
    }
    match reply.index < position.index {
        true => Err(TokenError::Future(group)),
        false => Ok(()),
    }
}
