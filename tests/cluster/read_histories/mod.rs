//! Clients write one key, and read it at all levels: at the leader, at followers and by lease. Meanwhile nodes are
//! killed, stopped and cut off, and leaders hand over. Porcupine judges the linearizable levels, `judge` the others.
//!
//! ```text
//!   clients, n1, n2 ════ a wire that can be cut ════ n3, and clients that can still reach it then
//! ```

mod clients;
mod judge;

use crate::harness::{Cluster, PATIENCE, Porcupine, Wire, eventually, pass, replica};
use clients::Step::{Ask, AskRecent, Read, TakeToken, Write};
use clients::{History, Step, User};
use judge::{Operation, judge};
use margay_client::QueryLevel::{BoundedLinearizable, Causal, Linearizable, Sequential};
use margay_client::ReadAt;
use margay_types::GroupId;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

const GROUP: GroupId = GroupId::new(2);
/// The node at the other end of the wire.
const FAR: usize = 2;
/// After so long, the clients that run all the time go on at another node.
const SILENCE: Duration = Duration::from_millis(400);
/// Writes that a fault must see, and the calm after it.
const WRITES: usize = 10;

const USERS: [(ReadAt, &[Step]); 6] = [
    (ReadAt::Leader, &[Write, Ask(Sequential)]),
    (ReadAt::Follower, &[Write, Ask(Sequential), Ask(Causal)]),
    (ReadAt::Leader, &[Ask(BoundedLinearizable)]),
    (ReadAt::Follower, &[Ask(Linearizable), Read(Linearizable)]),
    (ReadAt::Follower, &[Ask(Causal), AskRecent]),
    (ReadAt::Follower, &[TakeToken, Read(Causal)]),
];

/// Each of these is all that one client asks of a node in trouble. So it gets no other answer first, from which it
/// could learn that the node is behind.
const PROBES: [&[Step]; 6] = [
    &[Ask(BoundedLinearizable)],
    &[Read(BoundedLinearizable)],
    &[Ask(Linearizable)],
    &[AskRecent],
    &[TakeToken, Ask(Causal)],
    &[Write, Ask(Sequential)],
];

struct Run<'a> {
    cluster: Cluster,
    wire: Option<&'a Wire>,
    history: &'a History,
}

impl<'a> Run<'a> {
    fn endpoints(&self) -> String {
        self.cluster.endpoints().join(",")
    }

    fn follower(&self) -> usize {
        (self.cluster.leader(GROUP) + 1) % self.cluster.nodes.len()
    }

    fn hand_over(&self, to: usize) {
        let to = self.cluster.nodes[to].number().to_string();
        eventually("the hand-over", || {
            let output = self
                .cluster
                .operator(&["group", "transfer", "2", "--to", &to]);
            output.status.success().ok_or(output)
        });
        self.history.advance(WRITES);
    }

    fn kill(&mut self, at: usize) {
        self.cluster.nodes[at].kill();
        self.history.advance(WRITES);
        self.cluster.nodes[at].start();
        self.history.advance(WRITES);
    }

    /// A client for each probe, which reads at this node and waits for it however long it is silent.
    fn probes(&self, at: usize) -> Vec<User<'a>> {
        let read_at = ReadAt::Node(self.cluster.nodes[at].number());
        let users = PROBES.map(|steps| {
            let mut user = User::new(self.history, &self.endpoints(), read_at, PATIENCE);
            steps.iter().for_each(|step| user.take(*step));
            user
        });
        users.into()
    }

    /// The others write without the node. Only then it is asked, and its trouble ends while the questions are there.
    fn ask_when_behind(&self, probes: Vec<User<'_>>, end_trouble: impl FnOnce()) {
        self.history.advance(WRITES);
        thread::scope(|scope| {
            for (mut user, steps) in probes.into_iter().zip(PROBES) {
                scope.spawn(move || steps.iter().for_each(|step| user.take(*step)));
            }
            pass(Duration::from_millis(100));
            end_trouble();
        });
        self.history.advance(WRITES);
    }

    /// The load decides at which moment of its work the node is stopped.
    fn pause(&self, at: usize) {
        let (node, probes) = (&self.cluster.nodes[at], self.probes(at));
        node.pause();
        self.ask_when_behind(probes, || node.resume());
    }

    /// Pauses that end before, at and after the end of a lease.
    fn stutter(&self) {
        for time_ms in [150, 280, 450] {
            let node = &self.cluster.nodes[self.cluster.leader(GROUP)];
            node.pause();
            pass(Duration::from_millis(time_ms));
            node.resume();
            self.history.advance(WRITES / 2);
        }
    }

    fn cut(&self) {
        let Some(wire) = self.wire else { return };
        let probes = wire.beyond(|| self.probes(FAR));
        wire.cut();
        self.ask_when_behind(probes, || wire.mend());
    }

    /// A session falls back to its leader without a word. So this counts: what the leader was not asked, a follower has
    /// answered.
    fn demand_answers_of_followers(&self) {
        eventually("most reads for followers are answered there", || {
            let leader = &self.cluster.nodes[self.cluster.leader(GROUP)];
            let term = replica(leader, GROUP)?.term;
            let counts = || {
                let asked = leader.status()?.shards[0].requests;
                let done = self.history.operations().len() as u64;
                Ok::<_, String>([asked, done, self.history.follower_reads.load(Relaxed)])
            };
            let before = counts()?;
            self.history.advance(3 * WRITES);
            let after = counts()?;
            let [asked, done, meant] = [0, 1, 2].map(|at| after[at] - before[at]);
            let is_spared = meant >= 50 && done.saturating_sub(asked) >= meant * 3 / 4;
            let is_shown = is_spared && replica(leader, GROUP)?.term == term;
            is_shown.ok_or(format!(
                "the leader was asked {asked} of {done}, and {meant} were for followers"
            ))
        });
    }

    fn go_through_faults(&mut self) {
        self.demand_answers_of_followers();
        self.pause(self.cluster.leader(GROUP));
        self.pause(self.follower());
        self.stutter();
        self.hand_over(FAR);
        self.cut();
        self.hand_over(0);
        self.cut();
        self.kill(self.cluster.leader(GROUP));
        self.kill(self.follower());
        self.hand_over(self.follower());
        self.demand_answers_of_followers();
    }
}

fn cluster_with_leases(wire: Option<&Wire>) -> Cluster {
    let cluster = wire.map_or_else(|| Cluster::blank(3), |it| Cluster::over(it, &it.inside()));
    cluster.form(1, &cluster.endpoints());
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.turn_leases_on();
    cluster
}

/// Lets the clients end, also when the test fails.
struct Ending<'a>(&'a History);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

#[test]
fn reads_of_all_levels_keep_their_promises_wherever_they_are_answered() {
    let (wire, history) = (Wire::lay(), History::default());
    let (wire, history) = (wire.as_ref(), &history);
    let mut run = Run {
        cluster: cluster_with_leases(wire),
        wire,
        history,
    };
    let endpoints = run.endpoints();
    let far = ReadAt::Node(run.cluster.nodes[FAR].number());
    thread::scope(|scope| {
        let _ending = Ending(history);
        for (read_at, steps) in USERS {
            let user = User::new(history, &endpoints, read_at, SILENCE);
            scope.spawn(move || user.repeat(steps));
        }
        // These go on reading there from the first moment of a cut, while a lease runs out.
        for steps in [&[Ask(BoundedLinearizable)][..], &[Ask(Causal), AskRecent]] {
            let user = || User::new(history, &endpoints, far, SILENCE);
            let user = wire.map_or_else(user, |wire| wire.beyond(user));
            scope.spawn(move || user.repeat(steps));
        }
        run.go_through_faults();
    });
    let mut operations = history.operations();
    assert_eq!(judge(&operations), Ok(()));
    operations.retain(Operation::is_linearizable);
    if let Some(porcupine) = Porcupine::build(run.cluster.directory()) {
        assert_eq!(porcupine.verdict("register", &operations), "Ok");
        make_a_read_stale(&mut operations);
        assert_eq!(porcupine.verdict("register", &operations), "Illegal");
    }
    run.cluster.finish();
}

/// A read gets the first value, although a write that began after that one had ended before the read.
fn make_a_read_stale(operations: &mut [Operation]) {
    let after = |kind, end| {
        let is_it = |it: &Operation| it.kind == kind && it.call > end;
        operations.iter().position(is_it).expect("there are many")
    };
    let first = operations[after("write", 0)];
    let second = operations[after("write", first.end)];
    operations[after("read", second.end)].value = first.value;
}
