//! A machine that assigns partitions to the sessions that have joined it.

use crate::finding::Bug;
use margay_machine::testing::{Drawn, Invariants, Model, Past, Random, Workload};
use margay_machine::{
    Apply, Commit, Context, Machine, Residual, SessionChange, SessionId, operations,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const PARTITIONS: u8 = 3;

#[derive(Serialize, Deserialize)]
pub(crate) struct Join;

#[derive(Serialize, Deserialize)]
pub(crate) struct Leave;

/// Asks whether the sender owns the partition.
#[derive(Serialize, Deserialize)]
pub(crate) struct Confirm(u8);

#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    Assigned(u8),
    Revoked(u8),
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Partitions {
    members: BTreeSet<SessionId>,
    owners: BTreeMap<u8, SessionId>,
    #[serde(skip)]
    member_count: usize,
}
operations! { Partitions { command 1 Join; command 2 Leave; command 3 Confirm; residual } }

impl Partitions {
    fn rebalance(&mut self, context: &mut Context<Self>) {
        self.member_count = self.members.len();
        let owners = BTreeMap::from_iter((0..PARTITIONS).zip(self.members.iter().copied().cycle()));
        for (partition, old) in &self.owners {
            let is_moved = owners.get(partition) != Some(old);
            if is_moved && context.is_open(*old) && !Bug::RevocationNotSent.is_planted() {
                context.publish(*old, &Change::Revoked(*partition)).unwrap();
            }
        }
        for (partition, new) in owners
            .iter()
            .filter(|it| self.owners.get(it.0) != Some(it.1))
        {
            context
                .publish(*new, &Change::Assigned(*partition))
                .unwrap();
        }
        self.owners = owners;
    }
}

impl Machine for Partitions {
    type Options = ();
    type Event = Change;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_session(&mut self, id: SessionId, change: SessionChange, context: &mut Context<Self>) {
        let is_ignored = change == SessionChange::Expired && Bug::ExpiryIgnored.is_planted();
        if !is_ignored && self.members.remove(&id) {
            self.rebalance(context);
        }
    }
}

impl Apply<Join> for Partitions {
    type Output = ();

    fn apply(&mut self, commit: Commit<Join>, context: &mut Context<Self>) {
        self.members.extend(commit.session);
        self.rebalance(context);
    }
}

impl Apply<Leave> for Partitions {
    type Output = ();

    fn apply(&mut self, commit: Commit<Leave>, context: &mut Context<Self>) {
        self.members.retain(|it| Some(*it) != commit.session);
        self.member_count = self.members.len();
        if !Bug::LeaverKeepsPartitions.is_planted() {
            self.rebalance(context);
        }
    }
}

impl Apply<Confirm> for Partitions {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Confirm>, _: &mut Context<Self>) -> bool {
        self.owners.get(&commit.command.0).copied() == commit.session
    }
}

impl Residual for Partitions {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore((): (), mut frozen: Self) -> Self {
        if !Bug::MemberCountNotRestored.is_planted() {
            frozen.member_count = frozen.members.len();
        }
        frozen
    }
}

/// The owner of each partition, as the events have told it to the clients.
#[derive(Default)]
struct Beliefs(BTreeMap<u8, SessionId>);

impl Model<Partitions> for Beliefs {
    fn on_event(&mut self, session: SessionId, change: Change, rules: &mut Invariants<'_>) {
        match change {
            Change::Assigned(partition) => {
                let other = self
                    .0
                    .insert(partition, session)
                    .filter(|it| *it != session);
                rules.equal("no partition has two owners", other, None);
            }
            Change::Revoked(partition) => _ = self.0.remove(&partition),
        }
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, _: &mut Invariants<'_>) {
        self.0.retain(|_, owner| *owner != session);
    }
}

impl Workload for Partitions {
    const SESSIONS: Option<usize> = Some(3);
    const STEPS: u64 = 40;

    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.below(3) {
            0 => Drawn::command(&Leave),
            _ => Drawn::command(&Join),
        }
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        match past.events().next_back() {
            Some(Change::Assigned(partition)) if random.below(3) == 0 => {
                Drawn::command(&Confirm(partition))
            }
            Some(_) | None => Self::draw(random),
        }
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        let open = rules.open_sessions();
        rules.each("each member has a session", &self.members, |it| {
            open.contains(it)
        });
        rules.each("each owner is a member", &self.owners, |(_, owner)| {
            self.members.contains(owner)
        });
        rules.equal(
            "the members are counted",
            self.member_count,
            self.members.len(),
        );
    }

    fn model() -> Option<Box<dyn Model<Self>>> {
        Some(Box::new(Beliefs::default()))
    }
}
