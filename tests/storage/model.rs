//! The operations that a log received, and how many of them it has acknowledged. A recovered log must have the state
//! after some prefix of the operations, and the prefix must include all that were acknowledged.

use margay_engine::storage::recovery::{GroupStatus, RecoveredGroup, RecoveryReport};
use margay_raft::{HardState, Position};
use margay_types::{GroupId, Index, ReplicaNumber, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Shared, because payloads are compared often and never change.
pub(crate) type Payload = Rc<Vec<u8>>;

/// One operation that the log received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    Create(GroupId, ReplicaNumber),
    Remove(GroupId),
    HardState(GroupId, HardState),
    Recollections(GroupId, Vec<u8>),
    Truncate(GroupId, Index),
    Entry(GroupId, Position, Payload),
    /// An entry that changes the members of the group.
    Configuration(GroupId, Position, Payload),
    /// A checkpoint at this position, whose chunks were written before. The mark distinguishes it from another one at
    /// the same index.
    Checkpoint(GroupId, Position, u64),
}

/// The state of a group after a prefix of the operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupModel {
    pub(crate) replica: ReplicaNumber,
    pub(crate) hard_state: HardState,
    pub(crate) recollections: Vec<u8>,
    pub(crate) entries: BTreeMap<Index, (Term, Payload)>,
    pub(crate) configurations: BTreeSet<Index>,
    pub(crate) checkpoint: Position,
    pub(crate) checkpoint_mark: u64,
}

impl GroupModel {
    pub(crate) fn last(&self) -> Position {
        match self.entries.last_key_value() {
            Some((index, (term, _))) if *index > self.checkpoint.index => Position {
                term: *term,
                index: *index,
            },
            _ => self.checkpoint,
        }
    }
}

pub(crate) type State = BTreeMap<GroupId, GroupModel>;

/// The history of one log over all its lives.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    told: Vec<Told>,
    acknowledged: usize,
    births: u16,
    now: State,
    /// Up to which index the entries of each replica were released. After a crash, these entries may be there or not.
    released: BTreeMap<ReplicaNumber, Index>,
    /// The terms of entries that each replica has ever truncated. The leaders of these terms had a log that differs
    /// from the one that remained.
    buried: BTreeMap<ReplicaNumber, BTreeSet<Term>>,
}

impl Model {
    /// A replica number that was never used before.
    pub(crate) fn next_replica(&mut self) -> ReplicaNumber {
        self.births += 1;
        ReplicaNumber::new(self.births)
    }

    pub(crate) fn tell(&mut self, told: Told) -> usize {
        if let Told::Truncate(group, from) = &told {
            let group = &self.now[group];
            let terms = group.entries.range(from..).map(|(_, (term, _))| *term);
            let buried = self.buried.entry(group.replica).or_default();
            buried.extend(terms);
        }
        apply(&mut self.now, &told);
        self.told.push(told);
        self.told.len()
    }

    /// Notes that the log released the entries of a group up to `to`.
    pub(crate) fn release(&mut self, group: GroupId, to: Index) {
        let replica = self.now[&group].replica;
        let released = self.released.entry(replica).or_default();
        *released = to.max(*released);
    }

    /// Notes that the first `count` operations are durable.
    pub(crate) fn acknowledge(&mut self, count: usize) {
        self.acknowledged = self.acknowledged.max(count);
    }

    /// The state after all operations.
    pub(crate) fn state(&self) -> &State {
        &self.now
    }

    /// The lowest term that the next entry of a group can have. A later leader may have received that entry from an
    /// earlier leader whose log agrees with this one up to here. So terms with truncated entries are excluded.
    pub(crate) fn lowest_term(&self, group: GroupId) -> Term {
        let group = &self.now[&group];
        let buried = self.buried.get(&group.replica);
        let is_free = |term: &Term| buried.is_none_or(|buried| !buried.contains(term));
        let first = group.last().term.max(Term::new(1)).number();
        (first..).map(Term::new).find(is_free).unwrap()
    }

    /// Finds the prefix that was recovered, and forgets the operations after it.
    pub(crate) fn recover(&mut self, groups: &[Found]) -> Result<(), String> {
        let found: BTreeMap<GroupId, &Found> = groups.iter().map(|it| (it.group, it)).collect();
        if let Some(bad) = groups.iter().find(|it| !it.serves) {
            return Err(format!("group {} does not serve: {}", bad.group, bad.why));
        }
        let mut state = after(&self.told[..self.acknowledged]);
        let released = |model: &GroupModel| {
            let released = self.released.get(&model.replica);
            released.copied().unwrap_or(Index::ZERO)
        };
        let least = describe(&state, &found, released);
        for end in self.acknowledged..=self.told.len() {
            if end > self.acknowledged {
                apply(&mut state, &self.told[end - 1]);
            }
            if describe(&state, &found, released).is_empty() {
                self.told.truncate(end);
                self.acknowledged = end;
                self.now = state;
                return Ok(());
            }
        }
        Err(format!(
            "no prefix of the {} things told, of which {} are acknowledged, fits: {}",
            self.told.len(),
            self.acknowledged,
            least.join("; ")
        ))
    }
}

impl Model {
    /// Checks a recovery after damage, when all operations were acknowledged. A group that serves must be complete,
    /// and a group that lost data must be named. A group may be missing only if lost batches could not be attributed
    /// to any group. Returns how many groups are named.
    pub(crate) fn check_damaged(
        &self,
        groups: &[Found],
        report: &RecoveryReport,
    ) -> Result<usize, String> {
        assert_eq!(
            self.acknowledged,
            self.told.len(),
            "only acknowledged things can be damaged"
        );
        let serving: BTreeMap<GroupId, &Found> = groups
            .iter()
            .filter(|it| it.serves)
            .map(|it| (it.group, it))
            .collect();
        let named: Vec<GroupId> = groups
            .iter()
            .filter(|it| !it.serves)
            .map(|it| it.group)
            .collect();
        let mut state = self.now.clone();
        let is_found = |group: &GroupId| groups.iter().any(|found| found.group == *group);
        state.retain(|group, _| {
            !named.contains(group) && (report.unidentified_count == 0 || is_found(group))
        });
        // Entries that the checkpoint covers may be missing.
        let released = |model: &GroupModel| model.checkpoint.index;
        let differences = describe(&state, &serving, released);
        match differences.is_empty() {
            true => Ok(named.len()),
            false => Err(differences.join("; ")),
        }
    }
}

/// A recovered group, with the entries that can be read from its log.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) group: GroupId,
    pub(crate) serves: bool,
    pub(crate) why: String,
    pub(crate) replica: ReplicaNumber,
    pub(crate) hard_state: HardState,
    pub(crate) recollections: Vec<u8>,
    pub(crate) last: Position,
    pub(crate) floor: Position,
    pub(crate) checkpoint: Position,
    pub(crate) checkpoint_mark: u64,
    pub(crate) entries: BTreeMap<Index, (Term, Payload)>,
    pub(crate) configurations: Vec<(Index, Vec<u8>)>,
}

impl Found {
    pub(crate) fn of(group: &RecoveredGroup, entries: BTreeMap<Index, (Term, Payload)>) -> Self {
        Self {
            group: group.group,
            serves: group.status == GroupStatus::Serves,
            why: format!("{:?}", group.status),
            replica: group
                .identity
                .map_or(ReplicaNumber::default(), |it| it.replica),
            hard_state: group.hard_state,
            recollections: group.recollections.clone(),
            last: group.last,
            floor: group.floor,
            checkpoint: group
                .checkpoint
                .as_ref()
                .map_or(Position::ZERO, |it| it.pointer.at),
            checkpoint_mark: group
                .checkpoint
                .as_ref()
                .map_or(0, |it| it.pointer.stream_bytes),
            entries,
            configurations: group.configurations.clone(),
        }
    }
}

fn after(told: &[Told]) -> State {
    let mut state = State::new();
    for told in told {
        apply(&mut state, told);
    }
    state
}

fn apply(state: &mut State, told: &Told) {
    match told {
        Told::Create(group, replica) => {
            state.insert(
                *group,
                GroupModel {
                    replica: *replica,
                    ..GroupModel::default()
                },
            );
        }
        Told::Remove(group) => {
            state.remove(group);
        }
        Told::HardState(group, hard_state) => {
            state.entry(*group).or_default().hard_state = *hard_state;
        }
        Told::Recollections(group, recollections) => {
            state
                .entry(*group)
                .or_default()
                .recollections
                .clone_from(recollections);
        }
        Told::Truncate(group, from) => {
            let group = state.entry(*group).or_default();
            group.entries.split_off(from);
            group.configurations.split_off(from);
        }
        Told::Entry(group, position, payload) => {
            let entries = &mut state.entry(*group).or_default().entries;
            entries.insert(position.index, (position.term, Rc::clone(payload)));
        }
        Told::Configuration(group, position, payload) => {
            let group = state.entry(*group).or_default();
            let entry = (position.term, Rc::clone(payload));
            group.entries.insert(position.index, entry);
            group.configurations.insert(position.index);
        }
        Told::Checkpoint(group, at, mark) => {
            let group = state.entry(*group).or_default();
            (group.checkpoint, group.checkpoint_mark) = (*at, *mark);
        }
    }
}

/// Describes the differences. Entries that were released may be there or not.
fn describe(
    state: &State,
    found: &BTreeMap<GroupId, &Found>,
    released: impl Fn(&GroupModel) -> Index,
) -> Vec<String> {
    let mut differences = Vec::new();
    for group in state.keys().filter(|group| !found.contains_key(group)) {
        differences.push(format!("group {group} is missing"));
    }
    for (group, found) in found {
        let Some(model) = state.get(group) else {
            differences.push(format!("group {group} should not be there"));
            continue;
        };
        if model.replica != found.replica {
            differences.push(format!("group {group} is replica {}", found.replica));
        }
        if model.hard_state != found.hard_state {
            differences.push(format!(
                "group {group}: {:?}, told {:?}",
                found.hard_state, model.hard_state
            ));
        }
        if model.recollections != found.recollections {
            differences.push(format!("group {group} remembers something else"));
        }
        let checkpoint = (found.checkpoint, found.checkpoint_mark);
        if checkpoint != (model.checkpoint, model.checkpoint_mark) {
            differences.push(format!(
                "group {group}: checkpoint {checkpoint:?}, told {:?}",
                (model.checkpoint, model.checkpoint_mark)
            ));
        }
        if model.last() != found.last {
            differences.push(format!(
                "group {group}: {:?}, told {:?}",
                found.last,
                model.last()
            ));
        }
        if found.floor.index > found.checkpoint.index {
            differences.push(format!("group {group}: floor {:?}", found.floor));
        }
        for (index, told) in &model.entries {
            let is_here = found.entries.get(index);
            let may_be_gone = *index <= released(model) && is_here.is_none();
            if !may_be_gone && is_here != Some(told) {
                differences.push(format!("group {group} entry {index} differs"));
            }
        }
        let above = model.checkpoint.index.next();
        let told = model.configurations.range(above..).copied();
        let read = found.configurations.iter().map(|(index, _)| *index);
        if !read.filter(|index| *index >= above).eq(told) {
            differences.push(format!("group {group} has other members"));
        }
    }
    differences
}
