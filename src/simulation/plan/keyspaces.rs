//! Plans the keyspaces that the operator creates in a simulated run. A keyspace is a named set of Raft groups that run
//! the same state machine.
//!
//! Every run has the keyspaces `first`, `second` and `late`. Only some runs have the following ones:
//!
//! * `idle`: no client uses it until the random faults have ended. Its group shares log files with busy groups, and its
//!   state may be larger than several of these files.
//! * `mistaken`: clients use it like any other, but its machine has a deliberate bug (a `Mistake`).
//! * `shelf`, `pallets`, `rental`: their machines (the *keepers*) retain log entries as part of their state.
//! * `herald`: its machine, `Publisher`, has events and timers. It exists only in runs that start at the newest cluster
//!   version.
//!
//! The optional keyspaces are drawn with their own random generators, so they do not shift the run's other random
//! choices.

use crate::faults::faulty_machine::{FAULTY_MACHINE, Mistake, MistakePlan};
use crate::faults::trials::Trial;
use crate::network::between;
use crate::plan::keepers::keepers_of;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::keepers::Keeper;
use crate::users::operator::Operator;
use crate::users::publisher::PUBLISHER;
use margay_machine::Encode;
use margay_types::Random;
use margay_wire::admin::KeyspaceCreate;

/// The name of the keyspace that no client uses until the random faults have ended.
pub(crate) const IDLE: &str = "idle";

/// The keyspace `mistaken` is left out if the run's fault phase is longer than this. If its machine stops, the
/// unapplied entries cannot be discarded, and would fill the logs in a longer run.
const MISTAKEN_NS_MAX: u64 = 10_000_000_000;

/// Plans the keyspaces that every run has: two that are created at the beginning, and one that is created at a random
/// time.
pub(crate) fn plan_standard(
    operator: &mut Operator,
    random: &mut Random,
    options: &RunOptions,
    node_count: usize,
) {
    for (name, machine) in [("first", "bench"), ("second", "map"), ("late", "bench")] {
        let at_ns = if name == "late" {
            random.below(options.faulty_ns.max(1))
        } else {
            0
        };
        let groups = between(random, 1, 2);
        let is_on_all_nodes = name == "first" && node_count == 5 && options.seed.is_multiple_of(2);
        let create = KeyspaceCreate {
            name: name.to_owned(),
            machine: machine.to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: u32::try_from(groups).unwrap_or(1),
            replicas: if is_on_all_nodes { 5 } else { 0 },
        };
        operator.add(at_ns, Job::Keyspace(create));
    }
}

/// The optional keyspaces of a run. A field is `None` or empty if the run does not have that keyspace.
#[derive(Clone, Debug)]
pub(crate) struct OptionalKeyspaces {
    /// The options of the keyspace `idle`. It uses the machine of `mistaken`, with no bug enabled, because that machine
    /// can pad its state to a given size.
    idle: Option<MistakePlan>,
    /// The options of the keyspace `mistaken`, which name its deliberate bug.
    mistaken: Option<MistakePlan>,
    /// The machines that retain log entries. Each gets a keyspace.
    keepers: Vec<Keeper>,
}

impl OptionalKeyspaces {
    pub(crate) fn draw(options: &RunOptions, node_count: usize) -> Self {
        let mut random = Random::new(options.seed ^ 0x6F74_6865_7273);
        let is_large = options.trials.has(Trial::LargeState);
        let state_kib = between(&mut random, 1, 6) << 10;
        let idle = MistakePlan {
            padding_kib: u16::try_from(state_kib).unwrap_or(0) * u16::from(is_large),
            ..MistakePlan::default()
        };
        let has_idle = random.chance(1, 3);
        let mistakes = options.trials.mistakes();
        let has_mistaken = !mistakes.is_empty() && random.chance(1, 2);
        let has_mistaken = has_mistaken && options.faulty_ns <= MISTAKEN_NS_MAX;
        Self {
            idle: has_idle.then_some(idle),
            mistaken: has_mistaken
                .then(|| draw_mistaken(&mut random, &mistakes, node_count))
                .flatten(),
            keepers: keepers_of(options),
        }
    }

    /// Returns whether the run needs frequent checkpoints. Large states and some of the deliberate bugs cause trouble
    /// only at a checkpoint.
    pub(crate) fn wants_checkpoints(&self) -> bool {
        self.mistaken.is_some()
            || self
                .idle
                .is_some_and(|mistake_plan| mistake_plan.padding_kib > 0)
    }

    /// Returns whether the run has machines that retain log entries. Such a run uses small log segments, so that
    /// retained entries must be copied out of old segments.
    pub(crate) fn has_keepers(&self) -> bool {
        !self.keepers.is_empty()
    }

    pub(crate) fn plan(&self, operator: &mut Operator) {
        for keeper in &self.keepers {
            plan_single_group(operator, keeper.name(), Vec::new());
        }
        for (name, mistake_plan) in [(IDLE, self.idle), (FAULTY_MACHINE, self.mistaken)] {
            let Some(mistake_plan) = mistake_plan else {
                continue;
            };
            let mut options = Vec::new();
            mistake_plan.encode(&mut options);
            let create = KeyspaceCreate {
                name: name.to_owned(),
                machine: FAULTY_MACHINE.to_owned(),
                machine_version: 1,
                options,
                groups: 1,
                replicas: 0,
            };
            operator.add(0, Job::Keyspace(create));
        }
    }
}

/// Draws one of `mistakes`, and whether it occurs on one node or on all. Two mistakes are always limited to one node:
///
/// * `New` panics when the machine is created. On all nodes, it would prevent the creation of the keyspace.
/// * `Differs` makes a replica differ from the others, so the others must be correct.
///
/// Returns `None` if one of these two is drawn for a cluster of one node.
fn draw_mistaken(
    random: &mut Random,
    mistakes: &[Mistake],
    node_count: usize,
) -> Option<MistakePlan> {
    let mistake = *random.pick(mistakes);
    let slot = usize::try_from(random.below(node_count as u64)).unwrap_or(0);
    let needs_one_node = matches!(mistake, Mistake::New | Mistake::Differs);
    let mistake_plan = MistakePlan {
        mistake: Some(mistake),
        only_node: (needs_one_node || random.chance(1, 2)).then_some(slot),
        padding_kib: 0,
    };
    (node_count > 1 || !needs_one_node).then_some(mistake_plan)
}

/// Plans the keyspace of the `Publisher` machine. If `does_pause` is set, the machine stops partway through some
/// entries, and resumes them in a later call.
pub(crate) fn plan_publisher(operator: &mut Operator, does_pause: bool) {
    plan_single_group(operator, PUBLISHER, Vec::from_iter(does_pause.then_some(1)));
}

/// Plans a keyspace that has one group, and the same name as its machine.
fn plan_single_group(operator: &mut Operator, machine: &str, options: Vec<u8>) {
    let create = KeyspaceCreate {
        name: machine.to_owned(),
        machine: machine.to_owned(),
        machine_version: 1,
        options,
        groups: 1,
        replicas: 0,
    };
    operator.add(0, Job::Keyspace(create));
}
