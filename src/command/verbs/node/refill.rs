//! *Refills* the new node that has replaced a lost node: each Raft group that had a replica on the lost node gets a new
//! replica on the new node. Both nodes have the same node number.
//!
//! Group 0 (the metadata group) is refilled first, because the new node learns about the other groups from it. The
//! other groups are refilled several at a time. If one of them fails, the rest continue, and the failure is reported at
//! the end. A group that is deleted in the meantime is skipped. So is a group that has no leader because its restore is
//! unfinished. The cluster refills it by itself once the restore goes on.

use crate::cluster::{
    AddressSource, LeaderError, LeaderlessGroups, ReplaceTarget, ReplaceTimeouts, ask_pooled,
    leaderless_failure, node_name, operator_failure, read_map,
};
use crate::terminal::{Console, Globals, counted};
use margay_client::operator::{Deadline, ask_cluster};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::{Map, Replacement, StatusRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

/// The maximum number of groups that are queried or refilled concurrently.
const GROUPS_AT_ONCE_MAX: usize = 16;

/// How long to wait for the new node to create a group's replica. After that time, the group counts as failed.
/// `--timeout` overrides this value.
const CREATION_TIMEOUT: Duration = Duration::from_mins(1);

/// How long to wait for the new node to create its replica of group 0. This is shorter than `CREATION_TIMEOUT`, because
/// that replica is not queued behind others. `--timeout` overrides this value.
const SYSTEM_CREATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum number of failed groups that are listed with their reason. Further failed groups are only counted.
const FAILURES_NAMED_MAX: usize = 8;

/// Tracks which groups of a replaced node still need a new replica.
pub(super) struct Refill<'a> {
    globals: &'a Globals,
    map: Map,
    node: NodeId,
    /// The address of the new node.
    address: &'a str,
    /// The groups that need a new replica and can get one, each with the number of the lost replica.
    pending: Vec<(GroupId, ReplicaNumber)>,
    /// The groups whose replacement could not begin at the last check, each with the reason. `check_groups` checks them
    /// again.
    blocked: BTreeMap<GroupId, Failure>,
    /// The groups in which the replacement has failed. They are not tried again.
    failed: BTreeMap<GroupId, Failure>,
    /// The number of groups that wait for a restore.
    restoring_count: usize,
}

/// A progress message or a final result, sent by the thread that works on one group.
enum GroupEvent<T> {
    Step(String),
    End(GroupId, Result<T, LeaderError>),
}

impl<'a> Refill<'a> {
    /// Finds the replicas that the new node lacks, without changing anything.
    ///
    /// # Errors
    /// Fails if group 0 cannot get a new replica, because no other group can be refilled without that replica.
    pub(super) fn plan(
        globals: &'a Globals,
        map: &Map,
        node: NodeId,
        address: &'a str,
    ) -> Result<Self, Failure> {
        let mut refill = Self {
            globals,
            map: map.clone(),
            node,
            address,
            pending: Vec::new(),
            blocked: BTreeMap::new(),
            failed: BTreeMap::new(),
            restoring_count: 0,
        };
        refill.check_groups()?;
        Ok(refill)
    }

    /// Returns the number of groups that have the node as a member.
    pub(super) fn group_count(&self) -> usize {
        self.groups().count()
    }

    /// Returns the number of groups that still need a new replica and can get one.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of groups that can get their new replica only when their restore goes on.
    pub(super) const fn restoring_count(&self) -> usize {
        self.restoring_count
    }

    /// Replaces all replicas that can be replaced. If a group other than group 0 fails, only records the failure, which
    /// `require_no_failures` reports later.
    ///
    /// # Errors
    /// Fails if group 0 gets no new replica, or if the cluster map cannot be read.
    pub(super) fn run(&mut self, console: &Console) -> Result<(), Failure> {
        let timeouts = ReplaceTimeouts {
            overall: Deadline::after(self.globals.timeout.unwrap_or(Duration::MAX)),
            creation: self.globals.timeout.unwrap_or(CREATION_TIMEOUT),
        };
        // Check the groups again after each round. Groups may have been created or deleted, and the new node may have
        // lost replicas in a power failure.
        while !self.pending.is_empty() {
            self.map = read_map(self.globals)?;
            self.failed.extend(self.refill_pending(console, timeouts)?);
            self.map = read_map(self.globals)?;
            self.check_groups()?;
        }
        Ok(())
    }

    /// Checks that `blocked` and `failed` are empty. `is_dry_run` only changes the wording of the failure.
    ///
    /// # Errors
    /// Fails with the number of groups in those maps, and with the reasons of the first few.
    pub(super) fn require_no_failures(&self, is_dry_run: bool) -> Result<(), Failure> {
        let failures: BTreeMap<_, _> = self.blocked.iter().chain(&self.failed).collect();
        if failures.is_empty() {
            return Ok(());
        }
        let is_unknown = |it: &&Failure| it.exit() == Exit::OutcomeUnknown;
        let code = match failures.values().any(is_unknown) {
            true => Code::OutcomeUnknown,
            false => Code::Refused,
        };
        let groups = format!(
            "{} of {}",
            failures.len(),
            counted(self.group_count(), "group")
        );
        let reason = match is_dry_run {
            true => format!("it would be replaced, but lack its replicas of {groups}"),
            false => format!("it is replaced, but still lacks its replicas of {groups}"),
        };
        let mut failure = Failure::new(code)
            .with("node", node_name(&self.map, self.node))
            .with("reason", reason);
        for cause in failures.values().take(FAILURES_NAMED_MAX) {
            failure = failure.with("lacks", cause.facts_line());
        }
        Err(failure
            .remedy("margay health   shows what these groups wait for")
            .remedy("if most nodes of a group are lost for good: margay recover plan")
            .remedy("then repeat this command: it does only what is left"))
    }

    /// Returns the groups that have the node as a member.
    fn groups(&self) -> impl Iterator<Item = GroupId> {
        let groups = self.map.groups.iter();
        let groups = groups.filter(|group| group.members.contains(&self.node));
        groups.map(|group| group.group)
    }

    fn target(&self, group: GroupId) -> ReplaceTarget<'_> {
        ReplaceTarget {
            globals: self.globals,
            map: &self.map,
            group,
            node: self.node,
        }
    }

    /// Recomputes `pending` and `blocked` by querying each of the node's groups that is not in `failed`. Fails if the
    /// replacement cannot begin in group 0.
    fn check_groups(&mut self) -> Result<(), Failure> {
        self.failed.retain(|it, _| self.map.group(*it).is_some());
        let groups = self.groups().filter(|it| !self.failed.contains_key(it));
        let (groups, deadline): (BTreeSet<GroupId>, _) =
            (groups.collect(), self.globals.deadline());
        let LeaderlessGroups { restoring, others } =
            LeaderlessGroups::among(&groups, self.globals, deadline);
        let led = groups
            .iter()
            .filter(|it| !restoring.contains(it) && !others.contains(it));
        let groups: Vec<(GroupId, ())> = led.map(|group| (*group, ())).collect();
        let leaderless = others
            .iter()
            .map(|it| (*it, leaderless_failure(&self.map, *it)));
        let (mut pending, mut blocked) = (Vec::new(), BTreeMap::from_iter(leaderless));
        let lost = |group, (): &(), _: &dyn Fn(&str)| self.lost_replica(group, deadline);
        for_each_group(&groups, lost, |event| match event {
            GroupEvent::End(group, Ok(Some(old))) => pending.push((group, old)),
            GroupEvent::End(_, Ok(None) | Err(LeaderError::Gone(_))) | GroupEvent::Step(_) => {}
            GroupEvent::End(group, Err(why)) => drop(blocked.insert(group, why.into())),
        });
        if let Some(failure) = blocked.remove(&GroupId::SYSTEM) {
            return Err(failure);
        }
        pending.sort_unstable();
        (self.pending, self.blocked, self.restoring_count) = (pending, blocked, restoring.len());
        Ok(())
    }

    /// Returns the number of the replica that `group` expects on the new node, if the node lacks that replica or its
    /// replacement is still in progress. Returns `None` if there is nothing to replace.
    fn lost_replica(
        &self,
        group: GroupId,
        retries: Deadline,
    ) -> Result<Option<ReplicaNumber>, LeaderError> {
        let target = self.target(group);
        // `plan` is a dry run that takes the number of the replica to replace. No replica has the number 0, so this
        // first call only finds out which replica the group expects on the node.
        let mut replacement = target.plan(Some(ReplicaNumber::default()), retries)?;
        if let Replacement::Done { replica } = replacement
            && !self
                .has_replica(group, replica)
                .map_err(LeaderError::Failed)?
        {
            replacement = target.plan(Some(replica), retries)?;
        }
        Ok(match replacement {
            Replacement::Possible { old, .. } | Replacement::UnderWay { old, .. } => Some(old),
            Replacement::Done { .. } | Replacement::Refused(_) => None,
        })
    }

    /// Returns whether the new node has the given replica of `group`.
    fn has_replica(&self, group: GroupId, replica: ReplicaNumber) -> Result<bool, Failure> {
        let request = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let deadline = self.globals.deadline();
        let status = ask_pooled(self.address, &request, deadline)
            .or_else(|_| ask_cluster(&[self.address.to_owned()], &request, deadline));
        let status = status.map_err(|error| operator_failure(error, AddressSource::Positional))?;
        let mut groups = status.groups.iter();
        Ok(groups.any(|known| (known.group, known.replica) == (group, replica)))
    }

    /// Replaces the replicas in `pending`, beginning with that of group 0. Returns the groups that got no new replica,
    /// each with the reason. Fails at once if group 0 gets none.
    fn refill_pending(
        &self,
        console: &Console,
        timeouts: ReplaceTimeouts,
    ) -> Result<BTreeMap<GroupId, Failure>, Failure> {
        let replace = |group, old: &ReplicaNumber, on_step: &dyn Fn(&str)| {
            if timeouts.overall.left().is_none() {
                let failure = Failure::new(Code::OutcomeUnknown).with("group", group);
                let failure = failure.with("reason", "the time was over before its turn");
                return Err(LeaderError::Failed(failure));
            }
            let creation = match group {
                GroupId::SYSTEM => self.globals.timeout.unwrap_or(SYSTEM_CREATION_TIMEOUT),
                _ => timeouts.creation,
            };
            self.target(group).replace(
                *old,
                ReplaceTimeouts {
                    creation,
                    ..timeouts
                },
                on_step,
            )
        };
        let (total_text, mut done) = (counted(self.pending.len(), "group"), 0);
        let mut failed = BTreeMap::new();
        let system_count = self.pending.partition_point(|it| it.0 == GroupId::SYSTEM);
        let (system, others) = self.pending.split_at(system_count);
        for groups in [system, others] {
            for_each_group(groups, replace, |event| match event {
                GroupEvent::Step(step) => console.note(&step),
                GroupEvent::End(_, Ok(_) | Err(LeaderError::Gone(_))) => {
                    done += 1;
                    console.note(&format!("{done} of {total_text} done"));
                }
                GroupEvent::End(group, Err(why)) => drop(failed.insert(group, why.into())),
            });
            if let Some(failure) = failed.remove(&GroupId::SYSTEM) {
                return Err(failure);
            }
        }
        Ok(failed)
    }
}

/// Runs `work` for each group, on up to `GROUPS_AT_ONCE_MAX` threads. `work` gets the group, the value paired with it,
/// and a callback for progress messages. `on_event` runs on the calling thread.
fn for_each_group<W: Sync, T: Send>(
    groups: &[(GroupId, W)],
    work: impl Fn(GroupId, &W, &dyn Fn(&str)) -> Result<T, LeaderError> + Sync,
    on_event: impl FnMut(GroupEvent<T>),
) {
    let (next, work) = (&AtomicUsize::new(0), &work);
    thread::scope(|scope| {
        let (sender, receiver) = channel();
        for _ in 0..groups.len().min(GROUPS_AT_ONCE_MAX) {
            let sender = sender.clone();
            scope.spawn(move || {
                // Sending cannot fail, because the receiver outlives all senders.
                let on_step = |step: &str| drop(sender.send(GroupEvent::Step(step.to_owned())));
                while let Some((group, input)) = groups.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let _ = sender.send(GroupEvent::End(*group, work(*group, input, &on_step)));
                }
            });
        }
        drop(sender);
        receiver.into_iter().for_each(on_event);
    });
}
