//! What `recover` makes of the answers of the nodes.

use super::report::{Report, Summary};
use core::assert_matches;
use margay_engine::admin::recovery::{
    Choice, GroupSurvivors, KeptEntryStatus, Nodes, RecoveryOptions,
};
use margay_types::{Ballot, GroupId, History, Index, NodeId, ReplicaNumber, Term};
use margay_wire::admin::ReplicaCondition::{self, Forgot, Whole};
use margay_wire::admin::{LogEnd, ReplicaState, Survivor};

fn voters(voters: &[(u16, u16)]) -> Vec<(ReplicaNumber, NodeId)> {
    let pair = |(number, node): &(u16, u16)| (ReplicaNumber::new(*number), NodeId::new(*node));
    voters.iter().map(pair).collect()
}

/// One of the voters 1, 2 and 3, which has committed its whole log.
fn replica(node: u16, state: ReplicaCondition, last: u64) -> Survivor {
    let (term, index) = (Term::new(2), Index::new(last));
    Survivor::from(ReplicaState {
        node: NodeId::new(node),
        replica: Some(ReplicaNumber::new(node)),
        state,
        last: LogEnd { term, index },
        committed: index,
        leader: None,
        voters: voters(&[(1, 1), (2, 2), (3, 3)]),
        outgoing: Vec::new(),
        greatest: ReplicaNumber::new(3),
        reason: None,
    })
}

/// Five nodes, of which these answer.
fn nodes(up: &[u16]) -> Nodes {
    let named = |node: &u16| (NodeId::new(*node), format!("n{node}:7400"));
    Nodes {
        up: up.iter().map(named).collect(),
        addresses: [1, 2, 3, 4, 5].iter().map(named).collect(),
        ..Nodes::default()
    }
}

fn survivors(replicas: &[Survivor]) -> (GroupSurvivors, Nodes) {
    let up: Vec<u16> = replicas.iter().map(|it| it.remains.node.number()).collect();
    let nodes = nodes(&up);
    (
        GroupSurvivors::new(GroupId::new(7), replicas.to_vec(), &nodes),
        nodes,
    )
}

fn wishes(keep: Option<u16>, lost: &[u16]) -> RecoveryOptions {
    RecoveryOptions {
        keep: keep.map(NodeId::new),
        lost: lost.iter().copied().map(NodeId::new).collect(),
        ..RecoveryOptions::default()
    }
}

/// The node that is kept, or what is said.
fn kept(wishes: &RecoveryOptions, replicas: &[Survivor]) -> Result<u16, String> {
    let (survivors, nodes) = survivors(replicas);
    match wishes
        .choose(&survivors, &nodes)
        .map_err(|it| it.to_string())?
    {
        Choice::Keep(node, _) | Choice::Empty(node) => Ok(node.number()),
        Choice::AlreadyRecovered => Ok(0),
    }
}

fn assert_refused(wishes: &RecoveryOptions, replicas: &[Survivor], reason: &str) {
    let said = kept(wishes, replicas).unwrap_err();
    assert!(said.contains(reason), "{said}");
}

fn recovered(mut replica: Survivor, ballot: u64) -> Survivor {
    replica.is_filled = true;
    replica.history = History::FIRST
        .and(Ballot::new(ballot), Index::new(5))
        .unwrap();
    replica
}

/// It could come back together with another one, and go on with the old log.
#[test]
fn a_silent_node_must_be_given_up_by_name() {
    let replicas = [replica(1, Whole, 9), replica(2, Forgot, 9)];
    assert_refused(&wishes(Some(1), &[]), &replicas, "--lost 3");
    assert_eq!(kept(&wishes(Some(1), &[3]), &replicas), Ok(1));
    assert_refused(
        &wishes(Some(1), &[2, 3]),
        &replicas,
        "node 2 (n2:7400) is not lost",
    );
    assert_refused(
        &wishes(Some(3), &[3]),
        &replicas,
        "node 3 (n3:7400) does not",
    );
}

/// The survivor was away while its group moved, perhaps to the nodes that are silent now.
#[test]
fn if_a_voter_has_ended_every_silent_node_must_be_given_up() {
    let nodes = nodes(&[1, 2, 3]);
    let survivors = GroupSurvivors::new(GroupId::new(7), vec![replica(1, Whole, 9)], &nodes);
    assert_eq!(survivors.silent, [4, 5].map(NodeId::new));
}

#[test]
fn the_newest_log_is_kept_and_a_shorter_one_only_if_the_loss_is_accepted() {
    let replicas = [replica(1, Forgot, 90), replica(2, Whole, 120)];
    assert_eq!(kept(&wishes(None, &[3]), &replicas), Ok(2));
    let mut shorter = wishes(Some(1), &[3]);
    assert_refused(&shorter, &replicas, "committed on node 2 (n2:7400)");
    shorter.may_lose_committed = true;
    assert_eq!(kept(&shorter, &replicas), Ok(1));
    let (survivors, nodes) = survivors(&replicas);
    let advice = Report::new(&survivors, &nodes).advice;
    assert!(
        advice.ends_with("recover apply 7 --keep 2 --lost 3"),
        "{advice}"
    );
}

/// An old copy of a disk was put back, and went on in a later term.
#[test]
fn a_log_without_committed_entries_is_not_the_best() {
    let mut replicas = [replica(1, Forgot, 90), replica(2, Whole, 120)];
    replicas[0].remains.last.term = Term::new(3);
    assert_eq!(kept(&wishes(None, &[3]), &replicas), Ok(2));
    replicas[1].committed.index = Index::new(80);
    assert_eq!(kept(&wishes(None, &[3]), &replicas), Ok(1));
}

/// It may have only a part of the log.
#[test]
fn a_new_replica_is_kept_only_if_it_has_the_entry_that_names_it() {
    let mut replicas = [replica(1, Whole, 9), replica(2, Whole, 9)];
    replicas[1].remains.replica = Some(ReplicaNumber::new(4));
    assert_refused(&wishes(Some(2), &[3]), &replicas, "no vote");
    replicas[1].is_filled = true;
    assert_eq!(kept(&wishes(Some(2), &[3]), &replicas), Ok(2));
    replicas.iter_mut().for_each(|it| it.remains.voters.clear());
    assert_refused(&wishes(Some(1), &[3]), &replicas, "start another");
}

/// Replica 4 was about to take the place of replica 3, which has ended, when node 2 was lost.
#[test]
fn a_group_is_stuck_if_its_outgoing_voters_have_no_majority() {
    let mut replicas = [1, 3, 2].map(|node| replica(node, Whole, 9));
    replicas[1].remains.replica = Some(ReplicaNumber::new(4));
    for it in &mut replicas {
        let new = voters(&[(1, 1), (2, 2), (4, 3)]);
        it.remains.outgoing = std::mem::replace(&mut it.remains.voters, new);
    }
    assert!(survivors(&replicas[..2]).0.is_stuck());
    assert!(!survivors(&replicas).0.is_stuck());
}

#[test]
fn a_group_without_any_replica_starts_again_only_if_that_is_asked_for() {
    let nodes = nodes(&[4]);
    let survivors = GroupSurvivors::new(GroupId::new(7), Vec::new(), &nodes);
    let mut wishes = wishes(None, &[1, 2, 3]);
    assert!(wishes.choose(&survivors, &nodes).is_err());
    wishes.may_start_empty = true;
    // An earlier run may have started it on any silent node.
    let said = wishes.choose(&survivors, &nodes).unwrap_err().to_string();
    assert!(said.contains("node 5 (n5:7400) may come back"), "{said}");
    wishes.lost.push(NodeId::new(5));
    assert_eq!(
        wishes.choose(&survivors, &nodes),
        Ok(Choice::Empty(NodeId::new(4)))
    );
    let summary = Summary::new(&[survivors], &nodes);
    assert!(summary.groups[0].is_stuck && summary.groups[0].advice.contains("--empty"));
}

#[test]
fn a_group_that_is_well_is_refused_unless_an_earlier_run_has_recovered_it() {
    let mut replicas = [replica(1, Whole, 9), replica(3, Whole, 9)];
    assert_refused(&wishes(None, &[]), &replicas, "by themselves");
    replicas[0].remains.leader = replicas[0].remains.replica;
    assert_refused(&wishes(None, &[]), &replicas, "node 1 (n1:7400) leads");
    assert_eq!(
        kept(&wishes(None, &[]), &replicas.map(|it| recovered(it, 1))),
        Ok(0)
    );
}

#[test]
fn a_later_history_wins_over_a_longer_log_and_a_fork_is_refused() {
    let later = recovered(replica(2, Forgot, 7), 1);
    assert_eq!(
        kept(&wishes(None, &[3]), &[replica(1, Whole, 90), later.clone()]),
        Ok(2)
    );
    let fork = [recovered(replica(1, Whole, 90), 2), later];
    assert_refused(&wishes(None, &[3]), &fork, "two histories");
}

#[test]
fn a_run_stops_when_another_one_has_chosen() {
    let mut replicas = [replica(1, Whole, 9), replica(2, Forgot, 9)];
    replicas[0].is_taking_over = true;
    assert_refused(&wishes(Some(2), &[3]), &replicas, "another run");
}

/// The node that was kept is lost, too, before it has filled the new replica of node 2.
#[test]
fn a_new_replica_of_a_later_history_does_not_hide_a_whole_log() {
    let mut unfilled = recovered(replica(2, Whole, 0), 1);
    (unfilled.is_filled, unfilled.remains.replica) = (false, Some(ReplicaNumber::new(4)));
    assert_eq!(
        kept(&wishes(None, &[3]), &[replica(1, Whole, 9), unfilled]),
        Ok(1)
    );
}

/// A node whose replica of group 0 is set aside would never be ready for it.
#[test]
fn a_group_starts_again_only_where_group_0_will_work() {
    let homes = |replicas: &[Survivor]| survivors(replicas).0.restart_nodes();
    let mut system = [replica(1, Forgot, 9), replica(2, Forgot, 8)];
    assert_eq!(homes(&system), [NodeId::new(1)]);
    system[1] = recovered(replica(2, Whole, 10), 1);
    system[1].remains.leader = system[1].remains.replica;
    let wishes = RecoveryOptions {
        may_start_empty: true,
        restart_nodes: homes(&system),
        ..wishes(None, &[3, 4, 5])
    };
    let nodes = nodes(&[1, 2]);
    for group in [7, 8].map(GroupId::new) {
        let choice = wishes.choose(&GroupSurvivors::new(group, Vec::new(), &nodes), &nodes);
        assert_eq!(choice.unwrap(), Choice::Empty(NodeId::new(2)));
    }
}

/// Node 1 leads, and the machines of all three have stopped for lack of entry 5, until `change` says otherwise.
fn starved(change: impl FnOnce(&mut KeptEntryStatus)) -> (GroupSurvivors, Nodes) {
    let mut replicas = [1, 2, 3].map(|node| replica(node, Whole, 9));
    for it in &mut replicas {
        it.remains.leader = Some(ReplicaNumber::new(1));
    }
    let (mut survivors, nodes) = survivors(&replicas);
    let mut told = [(); 3].map(|()| KeptEntryStatus {
        lost: vec![Index::new(5)],
        held: Some(Vec::new()),
        ..KeptEntryStatus::default()
    });
    change(&mut told[1]);
    survivors.lost_entries.0 = (1..).map(NodeId::new).zip(told).collect();
    (survivors, nodes)
}

fn losing() -> RecoveryOptions {
    RecoveryOptions {
        may_lose_committed: true,
        ..RecoveryOptions::default()
    }
}

#[test]
fn lost_entries_are_named_and_given_up_only_on_the_word_of_the_operator() {
    let (survivors, nodes) = starved(|_| {});
    let advice = Report::new(&survivors, &nodes).advice;
    assert!(
        advice.contains("kept entry 5") && advice.ends_with("--keep 3 --lose-committed"),
        "{advice}"
    );
    let refused = RecoveryOptions::default()
        .choose(&survivors, &nodes)
        .unwrap_err();
    assert!(
        refused.to_string().contains("--lose-committed"),
        "{refused}"
    );
    assert_matches!(losing().choose(&survivors, &nodes), Ok(Choice::Keep(..)));
    let steps = survivors.steps_to_keep(NodeId::new(3), LogEnd::default());
    assert_eq!(
        Vec::from_iter(steps.iter().map(|it| it.0.number())),
        [2, 1, 3]
    );
}

#[test]
fn no_entry_is_given_up_while_a_member_has_it_or_its_effect() {
    let refusal = |(survivors, nodes): (GroupSurvivors, Nodes)| {
        losing().choose(&survivors, &nodes).unwrap_err().to_string()
    };
    let runs = starved(|it| (it.lost, it.applied_if_running) = (Vec::new(), Some(Index::new(9))));
    assert!(refusal(runs).contains("has not stopped on node 2"));
    for held in [Some(vec![Index::new(5)]), None] {
        let holds = starved(|it| (it.lost, it.held) = (Vec::new(), held));
        assert!(refusal(holds).contains("node 2 (n2:7400) may still have"));
    }
    let (mut survivors, nodes) = starved(|_| {});
    survivors.replicas.remove(0);
    assert!(
        refusal((survivors, nodes)).contains("are well"),
        "a silent node leads"
    );
}

#[test]
fn a_replica_that_waits_for_a_restore_is_not_kept() {
    let mut empty = replica(1, Whole, 0);
    empty.remains.last = LogEnd::default();
    empty.remains.reason = Some(Survivor::NO_FIRST_STATE.to_owned());
    let advice = "repeat the restore first, or delete the keyspace";
    let alone = [empty.clone()];
    assert_refused(&wishes(None, &[2, 3]), &alone, advice);
    let (survivors, nodes) = survivors(&alone);
    assert!(Report::new(&survivors, &nodes).text().contains(advice));
    assert!(Summary::new(&[survivors], &nodes).text().contains(advice));
    let replicas = [empty, replica(2, Forgot, 9)];
    assert_refused(&wishes(Some(1), &[3]), &replicas, "has not got its state");
    assert_eq!(kept(&wishes(None, &[3]), &replicas), Ok(2));
}

/// Replica 4 was invited to take the place of replica 1, and then the others fell silent.
#[test]
fn if_no_replica_was_filled_the_refusal_names_the_ways_out() {
    let mut new = replica(1, Whole, 0);
    (new.is_aside, new.remains.replica) = (true, Some(ReplicaNumber::new(4)));
    let (replicas, start) = ([new], "start the other nodes, with their data");
    for keep in [None, Some(1)] {
        let wishes = wishes(keep, &[2, 3]);
        assert_refused(&wishes, &replicas, start);
        assert_refused(&wishes, &replicas, "margay recover drop 7 --node 1");
    }
    // Group 0 never starts again empty.
    let nodes = nodes(&[1]);
    let system = GroupSurvivors::new(GroupId::SYSTEM, replicas.to_vec(), &nodes);
    let said = wishes(None, &[2, 3]).choose(&system, &nodes).unwrap_err();
    let said = said.to_string() + &Report::new(&system, &nodes).advice;
    assert!(said.contains(start) && !said.contains("--empty"), "{said}");
}

#[test]
fn writes_may_be_lost_if_a_quorum_can_have_done_without_the_survivors() {
    let holders = |replicas: &[Survivor]| -> Vec<u16> {
        let holders = survivors(replicas).0.may_have_newer_writes(NodeId::new(1));
        holders.iter().map(|it| it.number()).collect()
    };
    assert_eq!(holders(&[replica(1, Whole, 9)]), [2, 3]);
    assert_eq!(
        holders(&[
            replica(1, Whole, 9),
            replica(2, Forgot, 0),
            replica(3, Forgot, 0)
        ]),
        [2, 3]
    );
    assert_eq!(
        holders(&[replica(1, Whole, 9), replica(2, Whole, 10)]),
        [2, 3]
    );
    let mut of_two = replica(1, Whole, 9);
    of_two.remains.voters = voters(&[(1, 1), (2, 2)]);
    assert!(holders(&[of_two]).is_empty());
}
