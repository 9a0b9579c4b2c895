//! The adversary that brings about a succession of leaders: it watches the replicas, and cuts paths and power at the
//! right moments. Its acts are in `faults::succession`.

use crate::disk::fault::{Fate, Loss};
use crate::faults::succession::{Act, Cast, Succession};
use crate::network::Place;
use crate::world::world::World;
use margay_engine::shard::ReplicaView;
use margay_types::{GroupId, Index, Term};

const MS: u64 = 1_000_000;
/// How long the adversary waits for its next act. Then it gives up.
const PATIENCE_NS: u64 = 4_000 * MS;
/// How many members the group must have.
const MEMBERS: usize = 5;

impl World {
    /// Starts the adversary, unless it is active already.
    pub fn begin_succession(&mut self) {
        let until_ns = self.now_ns + PATIENCE_NS;
        self.succession.get_or_insert(Succession {
            act: Act::Waits,
            until_ns,
            cuts: Vec::new(),
        });
    }

    /// Moves on to the next act if the moment has come. Runs after each step of the world.
    pub(crate) fn go_on_with_succession(&mut self) {
        let Some(succession) = &self.succession else {
            return;
        };
        let next = match succession.act {
            Act::Waits => self.find_cast().map(|cast| self.cut_off_first(cast)),
            Act::Alone(cast) => self
                .leader_after(cast.group, cast.term)
                .map(|between| self.cut_to_follower(cast, between)),
            Act::Between(cast, between) => self.bring_back_first(cast, between),
            Act::Back(cast, index, term) => {
                let replica = self.replica(cast.follower, cast.group);
                let now = replica.and_then(|view| view.replica.term_at(index));
                let has_fallen = now.is_some_and(|now| now < term);
                match has_fallen {
                    true => self.note_fall(cast, index),
                    false => None,
                }
            }
            Act::Fallen(cast, index) => {
                let replica = self.replica(cast.follower, cast.group);
                let is_durable = replica.is_some_and(|it| it.replica.durable_index() >= index);
                match is_durable {
                    true => self.kill_follower(cast, &Loss::All(Fate::Readable)),
                    false => None,
                }
            }
        };
        let until_ns = self.now_ns + PATIENCE_NS;
        match (&mut self.succession, next) {
            (Some(succession), Some(act)) => {
                self.trace.note(self.now_ns, &format!("{act:?}"));
                succession.act = act;
                succession.until_ns = until_ns;
            }
            (Some(succession), None) if succession.until_ns <= self.now_ns => self.end_succession(),
            (Some(_) | None, _) => {}
        }
    }

    /// Opens the paths that the adversary cut, and ends it.
    pub(crate) fn end_succession(&mut self) {
        self.mend_succession();
        self.succession = None;
        self.trace.note(self.now_ns, "the succession ends");
    }

    /// Finds a group on five running nodes whose leader has more entries than any other replica.
    fn find_cast(&self) -> Option<Cast> {
        let is_well = |place: Place| {
            let node = &self.nodes[place];
            node.is_listening() && node.paused_until_ns <= self.now_ns
        };
        if self.nodes.len() != MEMBERS || !(0..MEMBERS).all(is_well) {
            return None;
        }
        let mut groups = self.nodes[0].replicas().map(|view| view.group);
        groups.find_map(|group| {
            let replicas: Vec<ReplicaView<'_>> = (0..MEMBERS)
                .filter_map(|place| self.replica(place, group))
                .collect();
            let first = replicas.iter().position(|it| it.replica.is_leader())?;
            let last = replicas[first].replica.last_index();
            let mut others = (0..replicas.len()).filter(|at| *at != first);
            let is_alone = others.all(|at| replicas[at].replica.last_index() < last);
            (replicas.len() == MEMBERS && is_alone).then_some(Cast {
                group,
                first,
                follower: (first + 1) % MEMBERS,
                term: replicas[first].replica.term(),
            })
        })
    }

    fn cut_off_first(&mut self, cast: Cast) -> Act {
        self.cut_between(cast.first, |_| true);
        Act::Alone(cast)
    }

    /// The leader of the group in a later term, if there is one.
    fn leader_after(&self, group: GroupId, term: Term) -> Option<Place> {
        (0..self.nodes.len()).find(|place| {
            let view = self.replica(*place, group);
            view.is_some_and(|it| it.replica.is_leader() && it.replica.term() > term)
        })
    }

    /// Leaves the second leader connected to the follower only. If the planned follower was elected itself, another
    /// node takes its part.
    fn cut_to_follower(&mut self, mut cast: Cast, between: Place) -> Act {
        let mut others = (0..MEMBERS).filter(|other| ![cast.first, between].contains(other));
        if cast.follower == between {
            cast.follower = others.next().expect("there are five");
        }
        self.cut_between(between, |other| other != cast.follower);
        Act::Between(cast, between)
    }

    /// When the follower has the second leader's entry, cuts that leader off and connects the first one again.
    fn bring_back_first(&mut self, cast: Cast, between: Place) -> Option<Act> {
        let last = self
            .replica(cast.follower, cast.group)?
            .replica
            .last_position();
        if last.term <= cast.term {
            return None;
        }
        self.mend_succession();
        self.cut_between(between, |_| true);
        Some(Act::Back(cast, last.index, last.term))
    }

    fn note_fall(&mut self, cast: Cast, index: Index) -> Option<Act> {
        self.fall_count += 1;
        let (group, follower) = (cast.group, cast.follower);
        let text = format!("the term at {index} of group {group} falls on node {follower}");
        self.trace.note(self.now_ns, &text);
        if self.random.chance(1, 2) {
            self.mend_succession();
            return Some(Act::Fallen(cast, index));
        }
        let loss = Loss::Drawn(self.random.next_number());
        self.kill_follower(cast, &loss)
    }

    fn kill_follower(&mut self, cast: Cast, loss: &Loss) -> Option<Act> {
        self.end_succession();
        self.lose(cast.follower, loss, 20 * MS);
        None
    }

    /// Cuts the paths between a node and the others that `is_cut` selects, in both directions.
    fn cut_between(&mut self, place: Place, is_cut: impl Fn(Place) -> bool) {
        let Some(succession) = &mut self.succession else {
            return;
        };
        let others = (0..self.nodes.len()).filter(|other| *other != place && is_cut(*other));
        for path in others.flat_map(|other| [(place, other), (other, place)]) {
            self.network.cut(path.0, path.1);
            succession.cuts.push(path);
        }
    }

    fn mend_succession(&mut self) {
        if let Some(succession) = &mut self.succession {
            for (from, to) in succession.cuts.drain(..) {
                self.network.mend(from, to);
            }
        }
    }
}
