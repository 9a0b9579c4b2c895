//! Gives a node that has taken the place of a lost one a new replica of each of its groups.
//!
//! Group 0 goes first, because the node learns the rest from it. The others go several at once. A group that is lost
//! or stuck holds up no other, and is named at the end. One that is deleted meanwhile is passed over.

use crate::cluster::{
    Named, Patience, ReplicaPlace, Unanswered, ask_on_line, node_name, operator_failure, read_map,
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
const BIRTH_TIME: Duration = Duration::from_mins(1);

/// The same for group 0, whose replica waits behind no other.
const SYSTEM_BIRTH_TIME: Duration = Duration::from_secs(20);

/// Most groups in trouble that are named with their reason. The others are only counted.
const TROUBLES_NAMED_MAX: usize = 8;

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
enum News<T> {
    Step(String),
    End(GroupId, Result<T, Unanswered>),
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
        let patience = Patience {
            whole: Deadline::after(self.globals.timeout.unwrap_or(Duration::MAX)),
            birth: self.globals.timeout.unwrap_or(BIRTH_TIME),
        };
        // Groups may be created or deleted meanwhile, and the new node may lose power.
        while !self.left.is_empty() {
            self.map = read_map(self.globals)?;
            self.failed.extend(self.fill(console, patience)?);
            self.map = read_map(self.globals)?;
            self.find_lost()?;
        }
        Ok(())
    }

    /// Demands that no group stays without its replica.
    ///
    /// # Errors
    /// The groups that do, each with its reason.
    pub(super) fn demand_no_trouble(&self, is_dry_run: bool) -> Result<(), Failure> {
        let troubles: BTreeMap<_, _> = self.unfit.iter().chain(&self.failed).collect();
        if troubles.is_empty() {
            return Ok(());
        }
        let is_open = |it: &&Failure| it.exit() == Exit::OutcomeUnknown;
        let code = match troubles.values().any(is_open) {
            true => Code::OutcomeUnknown,
            false => Code::Refused,
        };
        let groups = format!(
            "{} of {}",
            troubles.len(),
            counted(self.group_count(), "group")
        );
        let reason = match is_dry_run {
            true => format!("it would be replaced, but lack its replicas of {groups}"),
            false => format!("it is replaced, but still lacks its replicas of {groups}"),
        };
        let mut failure = Failure::new(code)
            .with("node", node_name(&self.map, self.node))
            .with("reason", reason);
        for trouble in troubles.values().take(TROUBLES_NAMED_MAX) {
            failure = failure.with("lacks", trouble.facts_line());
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

    fn place(&self, group: GroupId) -> ReplicaPlace<'_> {
        ReplicaPlace {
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
        each_group(&groups, lost, |news| match news {
            News::End(group, Ok(Some(old))) => left.push((group, old)),
            News::End(_, Ok(None) | Err(Unanswered::Gone(_))) | News::Step(_) => {}
            News::End(group, Err(why)) => drop(unfit.insert(group, why.into())),
        });
        if let Some(failure) = unfit.remove(&GroupId::SYSTEM) {
            return Err(failure);
        }
        left.sort_unstable();
        (self.left, self.unfit) = (left, unfit);
        Ok(())
    }

    /// The replica of a group that the new node should have, and has not.
    fn lost_replica(&self, group: GroupId) -> Result<Option<ReplicaNumber>, Unanswered> {
        let place = self.place(group);
        // No replica has the number 0, so this only asks which one votes.
        let mut seen = place.plan(Some(ReplicaNumber::default()))?;
        if let Replacement::Done { replica } = seen
            && !self.has(group, replica).map_err(Unanswered::Failed)?
        {
            seen = place.plan(Some(replica))?;
        }
        Ok(match seen {
            Replacement::Possible { old, .. } | Replacement::UnderWay { old, .. } => Some(old),
            Replacement::Done { .. } | Replacement::Refused(_) => None,
        })
    }

    /// Does the new node have this replica of a group?
    fn has(&self, group: GroupId, replica: ReplicaNumber) -> Result<bool, Failure> {
        let asked = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let deadline = self.globals.deadline();
        let told = ask_on_line(self.address, &asked, deadline)
            .or_else(|_| ask_cluster(&[self.address.to_owned()], &asked, deadline));
        let told = told.map_err(|error| operator_failure(error, Named::Plainly))?;
        let mut groups = told.groups.iter();
        Ok(groups.any(|known| (known.group, known.replica) == (group, replica)))
    }

    /// Returns the groups that got no new replica.
    fn fill(
        &self,
        console: &Console,
        patience: Patience,
    ) -> Result<BTreeMap<GroupId, Failure>, Failure> {
        let replace = |group, old: &ReplicaNumber, tell: &dyn Fn(&str)| {
            if patience.whole.left().is_none() {
                let failure = Failure::new(Code::OutcomeUnknown).with("group", group);
                let failure = failure.with("reason", "the time was over before its turn");
                return Err(Unanswered::Failed(failure));
            }
            let birth = match group {
                GroupId::SYSTEM => self.globals.timeout.unwrap_or(SYSTEM_BIRTH_TIME),
                _ => patience.birth,
            };
            self.place(group)
                .replace(*old, Patience { birth, ..patience }, tell)
        };
        let (all, mut done) = (counted(self.left.len(), "group"), 0);
        let mut failed = BTreeMap::new();
        let system_count = self.left.partition_point(|it| it.0 == GroupId::SYSTEM);
        let (system, others) = self.left.split_at(system_count);
        for groups in [system, others] {
            each_group(groups, replace, |news| match news {
                News::Step(step) => console.note(&step),
                News::End(_, Ok(_) | Err(Unanswered::Gone(_))) => {
                    done += 1;
                    console.note(&format!("{done} of {all} done"));
                }
                News::End(group, Err(why)) => drop(failed.insert(group, why.into())),
            });
            if let Some(failure) = failed.remove(&GroupId::SYSTEM) {
                return Err(failure);
            }
        }
        Ok(failed)
    }
}

/// Works on some groups at a time until all have had their turn. `hear` runs on this thread.
fn each_group<W: Sync, T: Send>(
    groups: &[(GroupId, W)],
    work: impl Fn(GroupId, &W, &dyn Fn(&str)) -> Result<T, Unanswered> + Sync,
    hear: impl FnMut(News<T>),
) {
    let (next, work) = (&AtomicUsize::new(0), &work);
    thread::scope(|scope| {
        let (sender, receiver) = channel();
        for _ in 0..groups.len().min(GROUPS_AT_ONCE_MAX) {
            let sender = sender.clone();
            scope.spawn(move || {
                // The receiver outlives all senders.
                let tell = |step: &str| drop(sender.send(News::Step(step.to_owned())));
                while let Some((group, with)) = groups.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let _ = sender.send(News::End(*group, work(*group, with, &tell)));
                }
            });
        }
        drop(sender);
        receiver.into_iter().for_each(hear);
    });
}
