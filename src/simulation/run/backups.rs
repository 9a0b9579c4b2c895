//! Simulates an operator who takes backups while faults are injected, and checks these backups.
//!
//! A backup saves one checkpoint of each of several Raft groups. It is *consistent* if, at some instant, the committed
//! log of every group ended exactly at the saved checkpoint. The operator takes these steps, each for all groups:
//!
//! 1. `Prepare`: it waits until the leader is ready.
//! 2. `Hold`: the leader appends a checkpoint entry, and then appends nothing more until it is released or times out.
//!    It also *pins* the checkpoint, which keeps it available for reading.
//! 3. `Release`: the leader reports the hold as *unbroken* if it has appended nothing, and a quorum confirms that it
//!    still leads.
//! 4. If all holds were unbroken, the backup claims to be consistent. This file checks the claim against the commits
//!    that the simulator has observed, and downloads the checkpoints.
//! 5. `Drop`: the leader drops the pin.
//!
//! Consistency must not depend on the speed of the operator, so this operator behaves worse than
//! `margay backup create`. It asks the groups one after another, and uses any replica that believes itself to be the
//! leader. It also stalls between its steps, and sometimes dies without dropping its pins.

use crate::checkers::commit_timeline::CommitTimeline;
use crate::network::NetworkSlot;
use crate::run::terminal::{Terminal, run_script};
use crate::world::world::World;
use margay_types::{GroupId, Index, Random};
use margay_wire::admin::backup::{
    BackupAction, BackupAnswer, BackupStep, HoldAction, HoldAnswer, HoldStage, HoldStep,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::Xxh3;

const MS: u64 = 1_000_000;

/// The longest pause between two backups.
const PAUSE_NS_MAX: u64 = 400 * MS;

/// The longest stall of the operator between two steps. It is long enough for a hold to time out and for a new leader
/// to be elected, given the default election timeout.
const STALL_NS_MAX: u64 = 1_500 * MS;

/// The maximum number of times that a step is sent for one group before the backup is abandoned.
const REPEATS_MAX: usize = 40;
/// The pause before a step is sent again.
const REPEAT_PAUSE_NS: u64 = 5 * MS;

/// The maximum number of groups in one backup.
const GROUPS_MAX: u64 = 4;

/// One attempt to take a backup.
struct Backup<'a> {
    terminal: Terminal<'a>,
    /// The random id that identifies this attempt to the leaders.
    backup_id: u64,
    /// For each group in the backup, the node that believed itself to be the leader at the start.
    leaders: BTreeMap<GroupId, NetworkSlot>,
}

/// Runs the simulation for about `time_ns` while an operator takes backups. Returns the world, and the number of
/// consistent backups that had more than one group. Fails if a backup wrongly claims to be consistent.
pub(crate) fn run_with_backups(
    world: World,
    seed: u64,
    time_ns: u64,
) -> Result<(World, u64), String> {
    let end_ns = world.now_ns + time_ns;
    let (world, timeline) = (RefCell::new(world), RefCell::new(CommitTimeline::default()));
    let script = async {
        let (terminal, mut random) = (Terminal::new(&world, 0), Random::new(seed ^ 0x68_6F6C_6473));
        let mut consistent = 0;
        while terminal.now_ns() < end_ns {
            let backup = Backup::draw(terminal, &mut random);
            if let Some(pins) = backup.hold_and_release(&mut random).await {
                terminal.note(&format!("a backup is of one moment: {pins:?}"));
                timeline.borrow().check_pins(&pins)?;
                consistent += u64::from(pins.len() > 1);
                backup.check_pinned_states(&pins).await?;
            }
            if !random.chance(1, 8) {
                backup.drop_pins().await;
            }
            terminal.pause(1 + random.below(PAUSE_NS_MAX)).await;
        }
        Ok(consistent)
    };
    let consistent = run_script(&world, script, |world| {
        world.step(world.now_ns + REPEAT_PAUSE_NS)?;
        timeline.borrow_mut().sample(&world.agreement);
        Ok(())
    })?;
    Ok((world.into_inner(), consistent))
}

impl<'a> Backup<'a> {
    /// Picks some of the groups that clients use, each with a node that believes itself to be the leader.
    fn draw(terminal: Terminal<'a>, random: &mut Random) -> Self {
        let world = terminal.world.borrow();
        let is_used = |group| world.offered.iter().any(|(it, _)| *it == group);
        let mut candidates = Vec::new();
        for node in &world.nodes {
            let leading = node
                .replicas()
                .filter(|it| it.replica.is_leader() && is_used(it.group));
            candidates.extend(leading.map(|it| (it.group, node.slot)));
        }
        let mut draw = || {
            let at = usize::try_from(random.below(candidates.len().max(1) as u64)).ok()?;
            candidates.get(at).copied()
        };
        let leaders = (0..GROUPS_MAX).filter_map(|_| draw()).collect();
        Self {
            terminal,
            backup_id: random.next_number(),
            leaders,
        }
    }

    /// Prepares, holds and releases all groups. Returns the index of each pinned checkpoint if all holds were unbroken.
    async fn hold_and_release(&self, random: &mut Random) -> Option<BTreeMap<GroupId, Index>> {
        for group in self.leaders.keys() {
            (self.ask_until_settled(*group, HoldAction::Prepare).await? == HoldStage::Ready)
                .then_some(())?;
        }
        let mut pins = BTreeMap::new();
        for group in self.leaders.keys() {
            let HoldStage::Committed(index) =
                self.ask_until_settled(*group, HoldAction::Hold).await?
            else {
                return None;
            };
            pins.insert(*group, index);
            if random.chance(1, 10) {
                self.terminal.pause(random.below(STALL_NS_MAX)).await;
            }
        }
        for group in self.leaders.keys() {
            (self.ask_until_settled(*group, HoldAction::Release).await? == HoldStage::Unbroken)
                .then_some(())?;
        }
        Some(pins).filter(|it| !it.is_empty())
    }

    /// Checks each pinned checkpoint that can still be read. Its index must be the index at which the group was held,
    /// and the bytes that arrive must have the size and hash that the node reported.
    async fn check_pinned_states(&self, pins: &BTreeMap<GroupId, Index>) -> Result<(), String> {
        for (group, index) in pins {
            let Some(HoldStage::Pinned(state)) =
                self.ask_until_settled(*group, HoldAction::Look).await
            else {
                continue;
            };
            let received = self.read_state(*group, state.chunks).await;
            if state.index != *index || received.is_some_and(|it| it != (state.bytes, state.hash)) {
                return Err(format!(
                    "group {group} was held at {index}, has pinned {state:?}, and sent {received:?}"
                ));
            }
        }
        Ok(())
    }

    /// Downloads a pinned state, and returns its size and hash. Returns `None` if a chunk cannot be fetched, for
    /// example because the pin was lost in the meantime.
    async fn read_state(&self, group: GroupId, chunks: u32) -> Option<(u64, u128)> {
        let (leader, mut bytes, mut hash) = ([self.leaders[&group]], 0, Xxh3::new());
        for number in 0..chunks {
            let step = BackupStep::new(group, self.backup_id, BackupAction::Chunk(number));
            let Ok(BackupAnswer::Piece(piece)) = self.terminal.ask(&leader, &step).await else {
                return None;
            };
            bytes += piece.bytes().len() as u64;
            hash.update(piece.bytes());
        }
        Some((bytes, hash.digest128()))
    }

    async fn drop_pins(&self) {
        for group in self.leaders.keys() {
            self.ask(*group, HoldAction::Drop).await;
        }
    }

    /// Repeats a step while the leader reports that it is busy or has not finished. Returns the final stage, or `None`
    /// if a request fails or `REPEATS_MAX` is reached.
    async fn ask_until_settled(&self, group: GroupId, action: HoldAction) -> Option<HoldStage> {
        for _ in 0..REPEATS_MAX {
            let stage = self.ask(group, action).await?;
            if !matches!(
                stage,
                HoldStage::Busy
                    | HoldStage::Appended
                    | HoldStage::Confirming
                    | HoldStage::Writing { .. }
            ) {
                return Some(stage);
            }
            self.terminal.pause(REPEAT_PAUSE_NS).await;
        }
        None
    }

    async fn ask(&self, group: GroupId, action: HoldAction) -> Option<HoldStage> {
        let (leader, step) = (
            [self.leaders[&group]],
            HoldStep::new(self.backup_id, action, vec![group]),
        );
        let Ok(HoldAnswer::Stages(mut stages)) = self.terminal.ask(&leader, &step).await else {
            return None;
        };
        stages.pop()
    }
}
