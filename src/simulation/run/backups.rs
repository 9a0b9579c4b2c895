//! An operator takes backups of one moment while the faults come.
//!
//! ```text
//!   Prepare ──> Hold, until all are committed ──> Release, until all are unbroken ──> judged ──> read ──> Drop
//! ```
//!
//! It is worse than the command: it asks one group after the other, takes any replica that believes that it leads,
//! stalls between its steps, and sometimes dies. No claim may depend on its being quick.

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

/// The longest stall. It outlasts a hold and an election.
const STALL_NS_MAX: u64 = 1_500 * MS;

/// How often a step is repeated for one group, and the pause in between.
const REPEATS_MAX: usize = 40;
const REPEAT_PAUSE_NS: u64 = 5 * MS;

/// Most groups in one backup.
const GROUPS_MAX: u64 = 4;

/// One attempt.
struct Backup<'a> {
    terminal: Terminal<'a>,
    run: u64,
    leaders: BTreeMap<GroupId, NetworkSlot>,
}

/// Lets about this much time pass. Also returns how many backups have claimed one moment, all of them rightly.
pub(crate) fn run_with_backups(
    world: World,
    seed: u64,
    time_ns: u64,
) -> Result<(World, u64), String> {
    let end_ns = world.now_ns + time_ns;
    let (world, moments) = (RefCell::new(world), RefCell::new(CommitTimeline::default()));
    let script = async {
        let (terminal, mut random) = (Terminal::new(&world, 0), Random::new(seed ^ 0x68_6F6C_6473));
        let mut claims = 0;
        while terminal.now_ns() < end_ns {
            let backup = Backup::draw(terminal, &mut random);
            if let Some(pins) = backup.take(&mut random).await {
                terminal.note(&format!("a backup is of one moment: {pins:?}"));
                moments.borrow().check_pins(&pins)?;
                claims += u64::from(pins.len() > 1);
                backup.read(&pins).await?;
            }
            if !random.chance(1, 8) {
                backup.drop_pins().await;
            }
            terminal.pause(1 + random.below(PAUSE_NS_MAX)).await;
        }
        Ok(claims)
    };
    let claims = run_script(&world, script, |world| {
        world.step(world.now_ns + REPEAT_PAUSE_NS)?;
        moments.borrow_mut().sample(&world.agreement);
        Ok(())
    })?;
    Ok((world.into_inner(), claims))
}

impl<'a> Backup<'a> {
    /// Some of the groups that clients use.
    fn draw(terminal: Terminal<'a>, random: &mut Random) -> Self {
        let world = terminal.world.borrow();
        let is_used = |group| world.offered.iter().any(|(it, _)| *it == group);
        let mut led = Vec::new();
        for node in &world.nodes {
            let own = node
                .replicas()
                .filter(|it| it.replica.is_leader() && is_used(it.group));
            led.extend(own.map(|it| (it.group, node.slot)));
        }
        let mut draw = || {
            let at = usize::try_from(random.below(led.len().max(1) as u64)).ok()?;
            led.get(at).copied()
        };
        let leaders = (0..GROUPS_MAX).filter_map(|_| draw()).collect();
        Self {
            terminal,
            run: random.next_number(),
            leaders,
        }
    }

    /// The pinned entries, if all holds were unbroken.
    async fn take(&self, random: &mut Random) -> Option<BTreeMap<GroupId, Index>> {
        for group in self.leaders.keys() {
            (self.finish(*group, HoldAction::Prepare).await? == HoldStage::Ready).then_some(())?;
        }
        let mut pins = BTreeMap::new();
        for group in self.leaders.keys() {
            let HoldStage::Committed(index) = self.finish(*group, HoldAction::Hold).await? else {
                return None;
            };
            pins.insert(*group, index);
            if random.chance(1, 10) {
                self.terminal.pause(random.below(STALL_NS_MAX)).await;
            }
        }
        for group in self.leaders.keys() {
            (self.finish(*group, HoldAction::Release).await? == HoldStage::Unbroken)
                .then_some(())?;
        }
        Some(pins).filter(|it| !it.is_empty())
    }

    /// Each pin that can be read has its own entry, and the bytes that its node has hashed.
    async fn read(&self, pins: &BTreeMap<GroupId, Index>) -> Result<(), String> {
        for (group, index) in pins {
            let Some(HoldStage::Pinned(state)) = self.finish(*group, HoldAction::Look).await else {
                continue;
            };
            let arrived = self.read_state(*group, state.chunks).await;
            if state.index != *index || arrived.is_some_and(|it| it != (state.bytes, state.hash)) {
                return Err(format!(
                    "group {group} was held at {index}, has pinned {state:?}, and sent {arrived:?}"
                ));
            }
        }
        Ok(())
    }

    /// The size and the hash of a state, unless its pin is lost meanwhile.
    async fn read_state(&self, group: GroupId, chunks: u32) -> Option<(u64, u128)> {
        let (leader, mut bytes, mut hash) = ([self.leaders[&group]], 0, Xxh3::new());
        for number in 0..chunks {
            let step = BackupStep::new(group, self.run, BackupAction::Chunk(number));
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

    /// Repeats a step while its answer says so.
    async fn finish(&self, group: GroupId, action: HoldAction) -> Option<HoldStage> {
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
            HoldStep::new(self.run, action, vec![group]),
        );
        let Ok(HoldAnswer::Stages(mut stages)) = self.terminal.ask(&leader, &step).await else {
            return None;
        };
        stages.pop()
    }
}
