//! Draws which replicas the operator moves between nodes during a simulated run.
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::trials::Trial;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::move_job::MoveJob;
use crate::users::operator::Operator;
use margay_types::{GroupId, NodeId, Random};
use margay_wire::admin::{Cause, Order};

/// Plans the operator's jobs that move replicas, if the run has `Trial::Moving` and more than three nodes. A job moves
/// one replica, changes a keyspace's number of replicas, or rebalances the cluster. The operator cancels about a third
/// of the jobs.
///
/// No job asks for fewer than three voters, because the injected faults assume at least three.
pub(crate) fn plan_moves(operator: &mut Operator, options: &RunOptions, node_count: usize) {
    if node_count <= 3 || !options.trials.has(Trial::Moving) {
        return;
    }
    let mut random = Random::new(options.seed ^ 0x6D6F_7665);
    let node_count = u32::try_from(node_count).expect("few nodes");
    let to_u16 = |number: u32| u16::try_from(number).expect("few nodes");
    for _ in 0..=random.between(4, 10) {
        let (order, cancel_target) = match random.below(8) {
            0 => (Order::Rebalance, Cause::Rebalance),
            1..=3 => {
                let name = *random.pick(&["first", "second"]);
                let replicas = random.between(3, node_count + 1);
                let passive = random.between(0, 2).min(node_count - replicas);
                let order = Order::Alter {
                    keyspace: name.to_owned(),
                    replicas: Some(to_u16(replicas)),
                    passive: Some(to_u16(passive)),
                };
                (order, Cause::Alter(name.to_owned()))
            }
            _ => {
                let group = GroupId::new(random.between(1, 4));
                let [from, to] = [(); 2].map(|()| random.between(1, node_count + 1));
                let [from, to] = [from, to].map(|it| NodeId::new(to_u16(it)));
                (Order::Move { group, from, to }, Cause::Move(group))
            }
        };
        let job = MoveJob::new(order, random.chance(1, 3).then_some(cancel_target));
        let at_ns = random.below(options.faulty_ns.max(1));
        operator.add(at_ns, Job::Move(job));
    }
}
