//! The keyspaces of a world: three that every world has, and others that only some have. Those others are drawn from a
//! random source of their own:
//!
//! * `idle`: no client uses it until the world is healed. It shares its logs with busy groups, and its state may be
//!   larger than several segments.
//! * `mistaken`: clients use it like any other, but its machine has a mistake.
//! * `publisher`: its machine has events and timers. Worlds have it that begin with the newest rules.
//! * `shelf`, `pallets`, `rental`: their machines keep entries.

use crate::faults::faulty_machine::{MISTAKEN, Mistake, MistakePlan};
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

/// The name of the keyspace that no client uses before the world is healed.
pub(crate) const IDLE: &str = "idle";

/// Longest phase with faults in which a machine may stop: its unapplied entries stay, and fill the logs of longer
/// runs.
const MISTAKEN_NS_MAX: u64 = 10_000_000_000;

/// Plans two keyspaces that clients use from the beginning, and one that is created later.
pub(crate) fn plan_usual(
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
        let is_everywhere = name == "first" && node_count == 5 && options.seed.is_multiple_of(2);
        let create = KeyspaceCreate {
            name: name.to_owned(),
            machine: machine.to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: u32::try_from(groups).unwrap_or(1),
            replicas: if is_everywhere { 5 } else { 0 },
        };
        operator.add(at_ns, Job::Keyspace(create));
    }
}

/// The options of the other keyspaces; `None` for one that the world does not have.
#[derive(Clone, Debug)]
pub(crate) struct OptionalKeyspaces {
    idle: Option<MistakePlan>,
    mistaken: Option<MistakePlan>,
    keepers: Vec<Keeper>,
}

impl OptionalKeyspaces {
    pub(crate) fn draw(options: &RunOptions, node_count: usize) -> Self {
        let mut random = Random::new(options.seed ^ 0x6F74_6865_7273);
        let is_large = options.trials.has(Trial::LargeState);
        let state_kib = between(&mut random, 1, 6) << 10;
        let idle = MistakePlan {
            ballast_kib: u16::try_from(state_kib).unwrap_or(0) * u16::from(is_large),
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

    /// Whether the world needs frequent checkpoints, because some of these problems show only then.
    pub(crate) fn wants_checkpoints(&self) -> bool {
        self.mistaken.is_some()
            || self
                .idle
                .is_some_and(|mistake_plan| mistake_plan.ballast_kib > 0)
    }

    /// Whether the world has machines that keep entries. Its segments are small then, so that entries are copied.
    pub(crate) fn has_keepers(&self) -> bool {
        !self.keepers.is_empty()
    }

    pub(crate) fn plan(&self, operator: &mut Operator) {
        for keeper in &self.keepers {
            plan_plain(operator, keeper.name(), Vec::new());
        }
        for (name, mistake_plan) in [(IDLE, self.idle), (MISTAKEN, self.mistaken)] {
            let Some(mistake_plan) = mistake_plan else {
                continue;
            };
            let mut options = Vec::new();
            mistake_plan.encode(&mut options);
            let create = KeyspaceCreate {
                name: name.to_owned(),
                machine: MISTAKEN.to_owned(),
                machine_version: 1,
                options,
                groups: 1,
                replicas: 0,
            };
            operator.add(0, Job::Keyspace(create));
        }
    }
}

/// Draws a mistake for a machine. With `New` on all nodes, the keyspace would be refused. With `Differs`, a replica
/// needs another one to differ from. So these two mistakes are on one node only, and need a second node.
fn draw_mistaken(
    random: &mut Random,
    mistakes: &[Mistake],
    node_count: usize,
) -> Option<MistakePlan> {
    let mistake = *random.pick(mistakes);
    let slot = usize::try_from(random.below(node_count as u64)).unwrap_or(0);
    let is_of_one = matches!(mistake, Mistake::New | Mistake::Differs);
    let mistake_plan = MistakePlan {
        mistake: Some(mistake),
        only_node: (is_of_one || random.chance(1, 2)).then_some(slot),
        ballast_kib: 0,
    };
    (node_count > 1 || !is_of_one).then_some(mistake_plan)
}

/// Plans the keyspace with events and timers.
pub(crate) fn plan_publisher(operator: &mut Operator, does_pause: bool) {
    plan_plain(operator, PUBLISHER, Vec::from_iter(does_pause.then_some(1)));
}

/// Plans a keyspace of one group that is named like its machine.
fn plan_plain(operator: &mut Operator, machine: &str, options: Vec<u8>) {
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
