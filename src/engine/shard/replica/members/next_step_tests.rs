//! Takes step after step, as a leader does, and looks at the way.

use super::*;
use margay_raft::Plan;
use margay_types::Revision;

fn nodes(numbers: &[u16]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId::new).collect()
}

fn request(voters: &[u16], passive: &[u16]) -> Wishes {
    let mut request = Wishes::new(Revision::default(), Revision::default(), nodes(voters));
    request.passive = nodes(passive);
    request
}

struct Walk {
    configuration: Configuration,
    leader: ReplicaNumber,
    /// The nodes that are not up to date.
    unfit: Vec<(u16, Fitness)>,
}

impl Walk {
    /// Node 1 leads.
    fn of(voters_count: u16) -> Self {
        let member = |it| Member {
            number: ReplicaNumber::new(it),
            node: NodeId::new(it),
        };
        let configuration = Configuration {
            voters: (1..=voters_count).map(member).collect(),
            ..Configuration::default()
        };
        Self {
            configuration,
            leader: ReplicaNumber::new(1),
            unfit: Vec::new(),
        }
    }

    /// Returns the nodes of voters and learners after each step, and why it ended.
    fn towards(&mut self, request: &Wishes) -> (Vec<String>, NextStep) {
        let mut route = Vec::new();
        while route.len() < 9 {
            let fitness = |member: Member| {
                let found = self.unfit.iter().find(|it| it.0 == member.node.number());
                found.map_or(Fitness::UpToDate, |it| it.1)
            };
            let situation = StepPlanner {
                configuration: &self.configuration,
                leader: self.leader,
                fitness: &fitness,
            };
            match situation.next_step(Some(request)) {
                NextStep::Change(target) => route.push(self.change(target)),
                NextStep::HandOver(fit) => {
                    self.leader = fit[0];
                    route.push("hands over".to_owned());
                }
                end @ (NextStep::Done | NextStep::Wait(_)) => return (route, end),
            }
        }
        panic!("it goes in circles: {route:?}");
    }

    fn change(&mut self, target: TargetMembers) -> String {
        let text = |members: &[Member]| -> String {
            members
                .iter()
                .map(|it| format!("{:x}", it.node.number()))
                .collect()
        };
        let text = format!("{}|{}", text(&target.voters), text(&target.learners));
        let plan = Plan {
            greatest_number: self.configuration.greatest_number(),
            intents: target.intents,
            wanted_at: target.revision,
            is_sealed: false,
        };
        let next = Configuration {
            voters: target.voters,
            learners: target.learners,
            ..Configuration::default()
        };
        self.configuration = next.with_plan(plan);
        assert_eq!(self.configuration.check(), Ok(()));
        text
    }

    #[track_caller]
    fn demand(&mut self, request: &Wishes, route: &[&str], end: NextStep) {
        let route = route.iter().map(ToString::to_string).collect();
        assert_eq!(self.towards(request), (route, end));
    }
}

#[test]
fn a_move_fills_first_and_then_takes_one_joint_step() {
    let mut walk = Walk::of(3);
    let moved = request(&[1, 2, 4], &[]);
    walk.unfit = vec![(4, Fitness::Behind)];
    walk.demand(&moved, &["123|4"], NextStep::Wait(None));
    walk.unfit = vec![(4, Fitness::Silent)];
    walk.demand(
        &moved,
        &[],
        NextStep::Wait(Some(Hold::Silent(NodeId::new(4)))),
    );
    walk.unfit.clear();
    walk.demand(&moved, &["124|"], NextStep::Done);
}

#[test]
fn a_leader_that_is_to_go_hands_over_to_one_that_stays() {
    let route = ["123|4", "hands over", "234|"];
    Walk::of(3).demand(&request(&[2, 3, 4], &[]), &route, NextStep::Done);
    let route = ["1|2", "12|", "hands over", "2|"];
    Walk::of(1).demand(&request(&[2], &[]), &route, NextStep::Done);
    let route = ["1234567|89abcde", "189abcd|e", "hands over", "89abcde|"];
    let others = request(&[8, 9, 10, 11, 12, 13, 14], &[]);
    Walk::of(7).demand(&others, &route, NextStep::Done);
}

#[test]
fn a_cancelled_move_drops_its_learner_and_its_number() {
    let mut walk = Walk::of(3);
    walk.unfit = vec![(4, Fitness::Behind)];
    walk.towards(&request(&[1, 2, 4], &[]));
    walk.demand(&request(&[1, 2, 3], &[]), &["123|"], NextStep::Done);
    walk.towards(&request(&[1, 2, 4], &[]));
    assert_eq!(walk.configuration.learners[0].number, ReplicaNumber::new(5));
}

#[test]
fn voters_become_passive_and_vote_again_without_a_new_replica() {
    let mut walk = Walk::of(3);
    walk.unfit = vec![(4, Fitness::Silent)];
    walk.demand(
        &request(&[1], &[2, 3, 4]),
        &["123|4", "1|234"],
        NextStep::Done,
    );
    walk.demand(&request(&[1, 2, 3], &[]), &["1|23", "123|"], NextStep::Done);
    assert_eq!(walk.configuration.voters, Walk::of(3).configuration.voters);
}

#[test]
fn voters_that_are_up_to_date_are_counted() {
    let mut walk = Walk::of(3);
    walk.unfit = vec![(3, Fitness::Silent)];
    let (up_to_date, needed) = (1, 2);
    let hold = Some(Hold::NoQuorum { up_to_date, needed });
    walk.demand(&request(&[1, 3], &[]), &[], NextStep::Wait(hold));
    walk.demand(
        &request(&[1, 3, 4], &[]),
        &["123|4", "134|"],
        NextStep::Done,
    );
}

#[test]
fn a_dead_voter_goes_first() {
    let mut walk = Walk::of(3);
    walk.unfit = vec![(3, Fitness::Silent), (5, Fitness::Behind)];
    let route = ["123|45", "124|5"];
    walk.demand(&request(&[1, 4, 5], &[]), &route, NextStep::Wait(None));
    // Node 4 forgot, and waits to hear node 5.
    let mut walk = Walk::of(5);
    walk.unfit = vec![(4, Fitness::Behind), (5, Fitness::Silent)];
    assert_eq!(walk.towards(&request(&[1, 4], &[])).0, ["1234|"]);
}

#[test]
fn only_a_silent_member_is_renewed() {
    let mut walk = Walk::of(4);
    let mut renewed = request(&[1, 2, 3], &[4]);
    renewed.renew = nodes(&[3, 4]);
    walk.demand(&renewed, &["123|4"], NextStep::Done);
    walk.unfit = vec![(3, Fitness::Silent), (4, Fitness::Silent)];
    assert_eq!(walk.towards(&renewed).0, ["123|34"]);
    assert_eq!(walk.configuration.greatest_number(), ReplicaNumber::new(6));
    walk.unfit.clear();
    walk.demand(&renewed, &["123|4"], NextStep::Done);
}

#[test]
fn what_cannot_be_is_named() {
    let eight = [1, 2, 3, 4, 5, 6, 7, 8];
    for it in [
        request(&[], &[1]),
        request(&[1, 2], &[2]),
        request(&eight, &[]),
    ] {
        assert!(!is_valid_request(&it), "{it:?}");
    }
    let mut walk = Walk::of(1);
    walk.configuration = walk.configuration.with_plan(Plan {
        greatest_number: ReplicaNumber::new(u16::MAX),
        ..Plan::default()
    });
    let end = NextStep::Wait(Some(Hold::NoNumbers));
    walk.demand(&request(&[1, 2], &[]), &[], end);
}
