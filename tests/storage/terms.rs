//! The term at an index can fall. A follower stores an entry of a leader that fails, and the next leader replaces it
//! with an older entry (figure 7 of the Raft paper). Such a log is valid, and must be readable after any restart.

use crate::model::Told;
use crate::world::{World, created};
use margay_engine::storage::NewEntry;
use margay_raft::{EntryKind, Position, WriteId};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Term};
use std::rc::Rc;

const GROUP: GroupId = GroupId::new(3);

fn append(world: &mut World, (term, index): (u32, u64)) {
    let position = Position {
        term: Term::new(term),
        index: Index::new(index),
    };
    let payload = [index.to_le_bytes(), u64::from(term).to_le_bytes()].concat();
    let entry = NewEntry {
        group: GROUP,
        position,
        kind: EntryKind::CommandPlain,
        log_time: LogTime::new(1),
        payload: &[&payload],
    };
    let appended = world.log.append_entry(&entry, WriteId(index));
    assert!(world.note(Told::Entry(GROUP, position, Rc::new(payload)), appended));
}

/// All entries are in one batch, because the disk hung during an election.
#[test]
fn an_entry_that_replaced_one_of_a_later_term_reads_back_after_a_restart() {
    let mut world = World::new(0);
    let replica = ReplicaNumber::new(1);
    let born = world.log.create_group(GROUP, &created(GROUP, replica));
    assert!(world.note(Told::Create(GROUP, replica), born));
    append(&mut world, (2, 1));
    append(&mut world, (3, 2));
    let from = Index::new(2);
    let cut = world.log.truncate(GROUP, from, WriteId(2));
    assert!(world.note(Told::Truncate(GROUP, from), cut));
    append(&mut world, (2, 2));
    append(&mut world, (4, 3));
    assert!(world.settle());
    let disk = world.disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let error = World::next(disk, world.model, 2).err();
    assert!(error.is_none(), "{error:?}");
}
