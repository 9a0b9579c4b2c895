//! Simulates the permanent loss of a majority of the nodes, and its repair by two operators who run `margay recover` at
//! the same time.
//!
//! A forced recovery lets a Raft group continue without its quorum, and begins a new *history* of the group's log.
//! Committed entries may be lost. If survivors that cannot reach each other recover the same group, its log *forks*
//! into two histories. After the usual random faults, the run has these phases:
//!
//! 1. The majority is lost, and the survivors may be partitioned into two sides.
//! 2. Both operators try to recover the groups, while faults continue.
//! 3. The faults end, and both operators finish their recoveries.
//! 4. The survivors are reconnected. If each side has recovered group 0 separately, one side is then stopped. In some
//!    runs, the lost nodes restart.
//! 5. One operator chooses one history for each group.
//! 6. The groups must accept commands.
//!
//! The usual checkers assume that each group has a single log. After the loss, `checkers::histories` therefore checks
//! the logs instead. The existing clients then only generate load, and their answers are not checked.
//!
//! Group 0, the *system* group, records the cluster's nodes and keyspaces.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::faults::trials::{Trial, Trials};
use crate::network::NetworkSlot;
use crate::node::node::Phase;
use crate::plan::options::RunOptions;
use crate::run::recovery_operator::{RecoveryOperator, slot_of};
use crate::run::setup::{draw_workload, make_clients};
use crate::run::terminal::{Terminal, join_scripts, run_script};
use crate::users::history::History;
use crate::users::job::Job;
use crate::users::operator::Operator;
use crate::users::workload::MachineKind;
use crate::world::world::{ScheduledAction, World};
use margay_types::{Ballot, GroupId, Random};
use margay_wire::admin::{KeyspaceCreate, Run, Survivor};
use std::cell::RefCell;

const MS: u64 = 1_000_000;
/// How long the cluster may take to reach an expected state when there are no faults.
const TIMEOUT_NS: u64 = 20_000 * MS;
/// The loss of the majority is delayed until the clients have completed this many commands.
const COMMANDS_MIN: u64 = 10;
/// How many times an operator runs `margay recover` in each of the two rounds with faults.
const FAULTY_RUNS: u32 = 3;
/// The maximum number of attempts to recover after the faults have ended. Several are needed, because the last faults
/// may still affect the first attempts.
const CALM_RUNS_MAX: u32 = 10;
/// Part of the error with which `margay recover` refuses a group that has no *filled* replica. A new replica is filled
/// once it has caught up with its group.
const NO_FILLED_REPLICA: &str = "no node that answers has a filled replica";

/// Says whether the surviving nodes can reach each other during the recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SurvivorLinks {
    Together,
    /// The survivors are partitioned into two sides. Each operator reaches one side, and recovers all groups there.
    Apart,
    /// The survivors are partitioned as in `Apart`, but the operators do not recover group 0. It is recovered after the
    /// survivors have been reconnected.
    ApartButSystem,
}

/// Adapts the options to a run with `Trial::Recovery`. Most other trials (optional faults and checks) are removed,
/// because `recovery_checker` cannot handle damaged disks, deleted keyspaces or faulty state machines.
pub(crate) fn adapt_options(options: &RunOptions) -> RunOptions {
    let trials = [Trial::Recovery, Trial::Moving, Trial::Replacing].into_iter();
    let trials = trials.filter(|it| options.trials.has(*it));
    let default_count = if options.seed.is_multiple_of(5) { 3 } else { 5 };
    RunOptions {
        node_count: Some(options.node_count.unwrap_or(default_count).max(3)),
        trials: trials.fold(Trials::default(), Trials::with),
        ..*options
    }
}

/// The state of the script that drives the scenario.
struct Disaster<'a> {
    terminal: Terminal<'a>,
    random: Random,
    survivors: Vec<NetworkSlot>,
    lost: Vec<NetworkSlot>,
    links: SurvivorLinks,
    /// The pairs of endpoints (nodes or clients) that cannot reach each other. Their links are cut again before every
    /// step of the simulation, so that `World::heal` does not end the partition.
    partitions: &'a RefCell<Vec<(NetworkSlot, NetworkSlot)>>,
}

/// Runs the scenario that the module header describes, and returns the final world.
pub(crate) fn run_disaster(world: World, options: &RunOptions) -> Result<World, String> {
    let mut random = Random::new(options.seed ^ 0x7265_636F_7665);
    let mut survivors: Vec<NetworkSlot> = (0..world.nodes.len()).collect();
    random.shuffle(&mut survivors);
    let lost = survivors.split_off(survivors.len() / 2);
    let links = match random.below(4) {
        0 if survivors.len() > 1 => SurvivorLinks::Apart,
        1 if survivors.len() > 1 => SurvivorLinks::ApartButSystem,
        _ => SurvivorLinks::Together,
    };
    let (world, partitions) = (RefCell::new(world), RefCell::default());
    let mut disaster = Disaster {
        terminal: Terminal::new(&world, 0),
        random,
        survivors,
        lost,
        links,
        partitions: &partitions,
    };
    run_script(&world, disaster.run(options.has_faults), |world| {
        for (one, other) in partitions.borrow().iter() {
            world.network.cut(*one, *other);
            world.network.cut(*other, *one);
        }
        world.step(world.now_ns + 10 * MS)
    })?;
    let world = world.into_inner();
    world
        .recovery_checker
        .iter()
        .try_for_each(|it| it.check_at_end())?;
    Ok(world)
}

impl<'a> Disaster<'a> {
    async fn run(&mut self, has_faults: bool) -> Result<(), String> {
        let why_not_serving = |world: &World| {
            let mut unfinished = world.operator.unfinished_jobs().into_iter();
            let is_forming = unfinished.any(|it| matches!(it, Job::Bootstrap(_)));
            (is_forming || world.history.done_count < COMMANDS_MIN)
                .then(|| "the cluster does not serve".to_owned())
        };
        // Some fault schedules never leave the cluster enough time to form. End the faults in that case.
        if self
            .terminal
            .wait_for(TIMEOUT_NS / 2, why_not_serving)
            .await
            .is_err()
        {
            self.terminal.world.borrow_mut().heal();
            self.terminal.wait_for(TIMEOUT_NS, why_not_serving).await?;
        }
        if self.random.chance(1, 2) {
            self.leave_one_behind().await;
        }
        self.lose_majority();
        let had_system_log = [0, 1].map(|number| self.has_system_log(self.side(number)));
        let [mut one, mut other] = [0, 1].map(|number| self.make_operator(number, has_faults));
        // Under the random faults, few attempts get far. `heal` therefore ends these faults after the first round. The
        // second round has only the faults that the operators inject: killed commands and power cuts.
        for _ in 0..2 {
            join_scripts(try_recoveries(&mut one), try_recoveries(&mut other)).await;
            self.terminal.world.borrow_mut().heal();
            self.stop(&self.lost);
        }
        for (operator, had_log) in [&mut one, &mut other].into_iter().zip(had_system_log) {
            (operator.keep, operator.suffers_faults) = (None, false);
            let outcome = recover_until_done(operator).await;
            // If a survivor's replica of group 0 was being replaced when the nodes were lost, there may be no log to
            // recover from. The refusal is then correct.
            let is_refused = outcome
                .as_ref()
                .is_err_and(|why| why.contains(NO_FILLED_REPLICA));
            if is_refused && !had_log && !self.has_system_log(&operator.reachable) {
                return Ok(());
            }
            outcome?;
        }
        self.heal_partitions();
        self.terminal.note("the survivors can see each other");
        self.terminal.pause(1_500 * MS).await;
        if self.links == SurvivorLinks::Apart {
            // Each side has declared the other side's nodes lost, so they cannot form one cluster again. Stop the
            // second side.
            self.stop(&other.reachable);
        } else {
            (one.reachable, one.recovers_all) = (self.survivors.clone(), true);
            recover_until_done(&mut one).await?;
        }
        if self.random.chance(1, 2) {
            self.bring_lost_back().await?;
        }
        self.renew_clients();
        let groups = choose_histories(&mut one).await?;
        self.check_groups_serve(&groups).await
    }

    /// Cuts one survivor off for a while, so that it misses the last entries before the loss.
    async fn leave_one_behind(&mut self) {
        let behind = *self.random.pick(&self.survivors);
        let others = self.survivors.iter().chain(&self.lost);
        self.partitions
            .replace(others.map(|it| (behind, *it)).collect());
        self.terminal.pause(800 * MS).await;
        self.heal_partitions();
        let world = &mut *self.terminal.world.borrow_mut();
        for other in 0..world.nodes.len() {
            for connection in world.network.between(behind, other) {
                world.network.break_off(world.now_ns, connection);
            }
        }
    }

    fn heal_partitions(&self) {
        let network = &mut self.terminal.world.borrow_mut().network;
        for (one, other) in self.partitions.take() {
            network.heal(one, other);
            network.heal(other, one);
        }
    }

    /// Stops the lost nodes, and switches off the checks that a recovery would violate. Unless `links` is `Together`,
    /// it also partitions the survivors, and lets each client reach only one side of the partition.
    fn lose_majority(&self) {
        let (lost, links) = (&self.lost, self.links);
        self.terminal
            .note(&format!("nodes {lost:?} are lost; {links:?}"));
        self.stop(lost);
        let world = &mut *self.terminal.world.borrow_mut();
        (world.may_logs_fork, world.history.may_be_undone) = (true, true);
        world.operator = Operator::new(world.operator.slot(), 0, Vec::new());
        if let Some(histories) = &mut world.recovery_checker {
            histories.on_lost(lost.iter().copied().collect());
        }
        let incarnations = lost.iter().map(|slot| world.nodes[*slot].incarnation);
        world.dismissed.extend(incarnations);
        if links == SurvivorLinks::Together {
            return;
        }
        let (sides, mut partitions) = ([self.side(0), self.side(1)], self.partitions.borrow_mut());
        partitions.extend(sides[1].iter().map(|other| (sides[0][0], *other)));
        for client in &world.clients {
            let unreachable = sides[client.slot % 2].iter();
            partitions.extend(unreachable.map(|node| (client.slot, *node)));
        }
        for (one, other) in partitions.iter() {
            for connection in world.network.between(*one, *other) {
                world.network.break_off(world.now_ns, connection);
            }
        }
    }

    /// Returns the survivors that operator `number` (0 or 1) can reach.
    fn side(&self, number: usize) -> &[NetworkSlot] {
        match (self.links, number) {
            (SurvivorLinks::Together, _) => &self.survivors,
            (_, 0) => &self.survivors[..1],
            (_, _) => &self.survivors[1..],
        }
    }

    /// Returns whether any of these nodes runs a replica of group 0 that has entries or a checkpoint.
    fn has_system_log(&self, slots: &[NetworkSlot]) -> bool {
        let world = self.terminal.world.borrow();
        let mut replicas = slots.iter().flat_map(|it| world.nodes[*it].replicas());
        replicas.any(|it| it.group == GroupId::SYSTEM && it.replica.last_index().number() > 0)
    }

    fn make_operator(&mut self, number: usize, suffers_faults: bool) -> RecoveryOperator<'a> {
        let reachable = self.side(number).to_vec();
        let keep = *self.random.pick(&reachable);
        RecoveryOperator {
            terminal: Terminal::new(self.terminal.world, number),
            random: Random::new(self.random.next_number()),
            reachable,
            recovers_all: self.links != SurvivorLinks::ApartButSystem,
            keep: self.random.chance(1, 2).then_some(keep),
            suffers_faults,
        }
    }

    /// Stops these nodes and cancels their scheduled restarts. They stay down until `World::heal` or this script starts
    /// them.
    fn stop(&self, slots: &[NetworkSlot]) {
        let world = &mut *self.terminal.world.borrow_mut();
        for slot in slots {
            world.crash_and_restart(*slot, &CrashLoss::All(CrashOutcome::Kept), 0);
        }
        let is_restart = |repair: &ScheduledAction| {
            matches!(repair, ScheduledAction::Start(it)
                if slots.contains(it))
        };
        world.scheduled.retain(|_, repair| !is_restart(repair));
    }

    /// Restarts the lost nodes, and waits until their processes have exited. They must find out that the recovery has
    /// excluded them from the cluster, even though they form a majority of the old configuration.
    async fn bring_lost_back(&self) -> Result<(), String> {
        for slot in &self.lost {
            let mut world = self.terminal.world.borrow_mut();
            world.schedule_after(0, ScheduledAction::Start(*slot));
        }
        self.terminal.pause(MS).await;
        let running = |world: &World| {
            let mut lost = self.lost.iter();
            let slot = lost.find(|it| !matches!(world.nodes[**it].phase, Phase::Down))?;
            Some(format!("node {slot} was given up, and runs on"))
        };
        self.terminal.wait_for(TIMEOUT_NS, running).await
    }

    /// Replaces all clients with a single new client, and resumes the checking of answers. The new client sends only
    /// what this script tells it to.
    fn renew_clients(&mut self) {
        let world = &mut *self.terminal.world.borrow_mut();
        let endpoints: Vec<String> = world.nodes.iter().map(|it| it.address.clone()).collect();
        let workload = draw_workload(&mut self.random, false);
        world.clients = make_clients(&mut self.random, workload, &endpoints, &world.trace);
        world.clients.truncate(1);
        world.clients[0].is_finishing = true;
        world.history = History::default();
    }

    /// Checks that a new keyspace can be created, and that its group and the recovered `groups` each accept a command.
    /// Groups with the `Publisher` machine are skipped.
    async fn check_groups_serve(&self, groups: &[GroupId]) -> Result<(), String> {
        let create = KeyspaceCreate {
            name: "after".to_owned(),
            machine: "bench".to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: 1,
            replicas: 1,
        };
        self.run_work(|world| {
            let mut offered = std::mem::take(&mut world.offered);
            offered.append(&mut world.idle);
            // Skip the `Publisher` groups. The checker of their events needs a group's complete log, part of which a
            // recovery may have lost.
            offered
                .retain(|(group, kind)| groups.contains(group) && *kind != MachineKind::Publisher);
            world.offered = offered;
            world.operator.set_node_count(world.nodes.len());
            world.operator.add(0, Job::Keyspace(create));
        })
        .await?;
        self.run_work(|world| {
            let offered = world.offered.iter();
            offered.for_each(|it| world.clients[0].open_session(*it));
        })
        .await?;
        self.run_work(|world| {
            world.clients[0].submit_in_newest(world.now_ns, world.offered.len(), &world.history);
        })
        .await?;
        let world = self.terminal.world.borrow();
        let mut offered = world.offered.iter();
        match offered.find(|it| world.history.floor(it.0).number() == 0) {
            Some((group, _)) => Err(format!("the recovered group {group} takes no command")),
            None => Ok(()),
        }
    }

    /// Calls `begin`, which gives work to the operator or the client, and waits until that work is done.
    async fn run_work(&self, begin: impl FnOnce(&mut World)) -> Result<(), String> {
        begin(&mut self.terminal.world.borrow_mut());
        let unfinished = |world: &World| {
            let job = world
                .operator
                .unfinished_jobs()
                .pop()
                .map(|it| format!("{it:?}"));
            let unfinished = job.or_else(|| world.clients[0].unfinished(|_| false).pop())?;
            Some(format!("not finished in the recovered world: {unfinished}"))
        };
        self.terminal.wait_for(TIMEOUT_NS, unfinished).await
    }
}

/// Runs `margay recover` `FAULTY_RUNS` times, and ignores the results.
async fn try_recoveries(operator: &mut RecoveryOperator<'_>) {
    for _ in 0..FAULTY_RUNS {
        let pause_ns = operator.random.below(600 * MS);
        operator.terminal.pause(pause_ns).await;
        let outcome = operator.apply().await;
        operator.terminal.note(&format!("apply: {outcome:?}"));
    }
}

/// Repeats `margay recover` until it succeeds, at most `CALM_RUNS_MAX` times.
async fn recover_until_done(operator: &mut RecoveryOperator<'_>) -> Result<(), String> {
    let mut outcome = Ok(());
    for _ in 0..CALM_RUNS_MAX {
        operator.terminal.pause(500 * MS).await;
        outcome = operator.apply().await;
        operator.terminal.note(&format!("apply: {outcome:?}"));
        if outcome.is_ok() {
            break;
        }
    }
    outcome.map_err(|why| format!("the recovery fails in a calm world: {why}"))
}

/// Deletes unwanted replicas, until each group has one history and all its replicas are up to date. Returns the ids of
/// the groups.
///
/// A replica is unwanted if its history is not the chosen one, or if group 0 does not know its group. It is deleted
/// only after its node has *set it aside*, which means stopped it but left it on disk.
async fn choose_histories(operator: &mut RecoveryOperator<'_>) -> Result<Vec<GroupId>, String> {
    let end_ns = operator.terminal.now_ns() + TIMEOUT_NS;
    let mut was_converged = false;
    loop {
        let (decisions, groups) = operator.cluster_snapshot().await?;
        let run = Run::new(decisions.cluster(), Ballot::default());
        let mut problem = None;
        for group in groups.iter().copied() {
            let replicas = operator
                .find_survivors(&decisions, group, run.ballot)
                .await?;
            let chosen = chosen_history(&replicas);
            for it in replicas.iter().filter(|it| it.is_aside) {
                if it.is_unknown || Some(it.history.number()) != chosen {
                    operator.drop_replica(run, group, it).await?;
                }
            }
            if !is_converged(&replicas, &operator.reachable) {
                problem = Some(format!("group {group} does not heal: {replicas:?}"));
            }
        }
        // Require convergence twice in a row, because a node may be about to set more replicas aside. After it gets a
        // new replica of group 0, it takes until the next tick to notice which of its groups group 0 does not know.
        let is_confirmed = std::mem::replace(&mut was_converged, problem.is_none());
        match problem {
            None if is_confirmed => return Ok(groups.into_iter().collect()),
            Some(problem) if operator.terminal.now_ns() >= end_ns => return Err(problem),
            Some(_) | None => operator.terminal.pause(300 * MS).await,
        }
    }
}

/// Returns the number of the history to keep. The candidates are the histories of the replicas that know a leader, and
/// the one with the most recoveries wins.
fn chosen_history(replicas: &[Survivor]) -> Option<u32> {
    let with_leader = replicas.iter().filter(|it| it.remains.leader.is_some());
    let ranks = with_leader.map(|it| (it.history.recoveries().len(), it.history.number()));
    ranks.max().map(|(_, number)| number)
}

/// Returns whether the surviving `replicas` of a group have converged:
///
/// * They agree on their history, on what is committed, and on a leader.
/// * None of them is set aside.
/// * They are at least as many as the group's voters on the `reachable_nodes` nodes.
fn is_converged(replicas: &[Survivor], reachable_nodes: &[NetworkSlot]) -> bool {
    let Some(first) = replicas.first() else {
        return false;
    };
    let state = |it: &Survivor| (it.history.number(), it.remains.leader, it.committed);
    let voters = first.remains.voters.iter();
    let voters = voters.filter(|(_, node)| reachable_nodes.contains(&slot_of(*node)));
    first.remains.leader.is_some()
        && voters.count() <= replicas.len()
        && replicas
            .iter()
            .all(|it| !it.is_aside && state(it) == state(first))
}
