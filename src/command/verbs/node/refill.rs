//! Gives a node that has taken the place of a lost one a new replica of each of its groups.
//!
//! Group 0 goes first, because the node learns the rest from it. The others go several at once. A group that is lost
//! or stuck holds up no other, and is named at the end. One that is deleted meanwhile is passed over.

use crate::cluster::{
    AddressSource, LeaderError, ReplaceTarget, ReplaceTimeouts, ask_pooled, node_name,
    operator_failure, read_map,
};
use crate::terminal::{Console, Globals, counted};
use margay_client::operator::{Deadline, ask_cluster};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::{Map, Replacement, StatusRequest};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

/// Most groups that are asked or filled at the same time.
const GROUPS_AT_ONCE_MAX: usize = 16;

/// How long a group may wait for the birth of its new replica before it makes room for the next.
const CREATION_TIMEOUT: Duration = Duration::from_mins(1);

/// The same for group 0, whose replica waits behind no other.
const SYSTEM_CREATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Most groups in trouble that are named with their reason. The others are only counted.
const FAILURES_NAMED_MAX: usize = 8;

/// The groups of a node, and which of them still need a new replica.
pub(super) struct Refill<'a> {
    globals: &'a Globals,
    map: Map,
    node: NodeId,
    /// The address of the new node.
    address: &'a str,
    /// The groups that can get a new replica, each with the one that is lost.
    left: Vec<(GroupId, ReplicaNumber)>,
    /// The groups that cannot get one, as of the last look.
    unfit: BTreeMap<GroupId, Failure>,
    /// The groups that were tried in vain. They are not tried again.
    failed: BTreeMap<GroupId, Failure>,
}

/// What the work on one group reports.
enum GroupEvent<T> {
    Step(String),
    End(GroupId, Result<T, LeaderError>),
}

impl<'a> Refill<'a> {
    /// Finds the replicas that the new node lacks. Changes nothing.
    ///
    /// # Errors
    /// Why group 0 cannot get a new replica. Without it, nothing else can be done.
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
            left: Vec::new(),
            unfit: BTreeMap::new(),
            failed: BTreeMap::new(),
        };
        refill.find_lost()?;
        Ok(refill)
    }

    /// The number of groups with a replica on the node.
    pub(super) fn group_count(&self) -> usize {
        self.groups().count()
    }

    /// The number of these that can get a new one, and have none yet.
    pub(super) fn left_count(&self) -> usize {
        self.left.len()
    }

    /// Replaces all replicas that can be replaced.
    ///
    /// # Errors
    /// Why group 0 got no new replica.
    pub(super) fn run(&mut self, console: &Console) -> Result<(), Failure> {
        let timeouts = ReplaceTimeouts {
            overall: Deadline::after(self.globals.timeout.unwrap_or(Duration::MAX)),
            creation: self.globals.timeout.unwrap_or(CREATION_TIMEOUT),
        };
        // Groups may be created or deleted meanwhile, and the new node may lose power.
        while !self.left.is_empty() {
            self.map = read_map(self.globals)?;
            self.failed.extend(self.fill(console, timeouts)?);
            self.map = read_map(self.globals)?;
            self.find_lost()?;
        }
        Ok(())
    }

    /// Demands that no group stays without its replica.
    ///
    /// # Errors
    /// The groups that do, each with its reason.
    pub(super) fn require_no_failures(&self, is_dry_run: bool) -> Result<(), Failure> {
        let failures: BTreeMap<_, _> = self.unfit.iter().chain(&self.failed).collect();
        if failures.is_empty() {
            return Ok(());
        }
        let is_open = |it: &&Failure| it.exit() == Exit::OutcomeUnknown;
        let code = match failures.values().any(is_open) {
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

    fn find_lost(&mut self) -> Result<(), Failure> {
        self.failed.retain(|it, _| self.map.group(*it).is_some());
        let groups = self.groups().filter(|it| !self.failed.contains_key(it));
        let groups: Vec<(GroupId, ())> = groups.map(|group| (group, ())).collect();
        let (mut left, mut unfit) = (Vec::new(), BTreeMap::new());
        let lost = |group, (): &(), _: &dyn Fn(&str)| self.lost_replica(group);
        each_group(&groups, lost, |event| match event {
            GroupEvent::End(group, Ok(Some(old))) => left.push((group, old)),
            GroupEvent::End(_, Ok(None) | Err(LeaderError::Gone(_))) | GroupEvent::Step(_) => {}
            GroupEvent::End(group, Err(why)) => drop(unfit.insert(group, why.into())),
        });
        if let Some(failure) = unfit.remove(&GroupId::SYSTEM) {
            return Err(failure);
        }
        left.sort_unstable();
        (self.left, self.unfit) = (left, unfit);
        Ok(())
    }

    /// The replica of a group that the new node should have, and has not.
    fn lost_replica(&self, group: GroupId) -> Result<Option<ReplicaNumber>, LeaderError> {
        let target = self.target(group);
        // No replica has the number 0, so this only asks which one votes.
        let mut seen = target.plan(Some(ReplicaNumber::default()))?;
        if let Replacement::Done { replica } = seen
            && !self.has(group, replica).map_err(LeaderError::Failed)?
        {
            seen = target.plan(Some(replica))?;
        }
        Ok(match seen {
            Replacement::Possible { old, .. } | Replacement::UnderWay { old, .. } => Some(old),
            Replacement::Done { .. } | Replacement::Refused(_) => None,
        })
    }

    /// Does the new node have this replica of a group?
    fn has(&self, group: GroupId, replica: ReplicaNumber) -> Result<bool, Failure> {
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

    /// Returns the groups that got no new replica.
    fn fill(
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
        let (all, mut done) = (counted(self.left.len(), "group"), 0);
        let mut failed = BTreeMap::new();
        let system_count = self.left.partition_point(|it| it.0 == GroupId::SYSTEM);
        let (system, others) = self.left.split_at(system_count);
        for groups in [system, others] {
            each_group(groups, replace, |event| match event {
                GroupEvent::Step(step) => console.note(&step),
                GroupEvent::End(_, Ok(_) | Err(LeaderError::Gone(_))) => {
                    done += 1;
                    console.note(&format!("{done} of {all} done"));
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

/// Works on some groups at a time until all have had their turn. `on_event` runs on this thread.
fn each_group<W: Sync, T: Send>(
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
                // The receiver outlives all senders.
                let on_step = |step: &str| drop(sender.send(GroupEvent::Step(step.to_owned())));
                while let Some((group, with)) = groups.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let _ = sender.send(GroupEvent::End(*group, work(*group, with, &on_step)));
                }
            });
        }
        drop(sender);
        receiver.into_iter().for_each(on_event);
    });
}
