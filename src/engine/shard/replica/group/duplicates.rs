//! Compares a repeated command with its entry in the log, before the first output answers it.
//!
//! One read from disk at a time serves all that wait, in the order of the log. So the repetitions of many clients after
//! a restart cost no more than one pass over the last entries.

use crate::limits::WAITERS_MAX;
use crate::shard::parts::requests::digest::CommandDigest;
use crate::shard::parts::requests::waiters::CommandName;
use crate::shard::parts::{Requester, Seams};
use crate::shard::replica::cold::LoadFor;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::{Lent, record};
use margay_types::Index;
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// A request under the number of a command that is applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duplicate {
    pub(super) to: Requester,
    pub(super) name: CommandName,
    pub(super) digest: CommandDigest,
}

/// The duplicates whose entries are on disk.
#[derive(Debug, Default)]
pub(super) struct Duplicates {
    waiting: BTreeMap<Index, Vec<Duplicate>>,
    count: usize,
    is_reading: bool,
}

impl Duplicates {
    /// Returns whether there was room.
    fn push(&mut self, index: Index, duplicate: Duplicate) -> bool {
        let has_room = self.count < WAITERS_MAX;
        if has_room {
            self.count += 1;
            self.waiting.entry(index).or_default().push(duplicate);
        }
        has_room
    }

    /// The first and the last entry to read, unless a read is under way.
    fn wanted(&self) -> Option<(Index, Index)> {
        let indexes = || self.waiting.keys().copied();
        let range = indexes().next().zip(indexes().next_back());
        range.filter(|_| !self.is_reading)
    }

    fn take(&mut self, index: Index) -> Vec<Duplicate> {
        let taken = self.waiting.remove(&index).unwrap_or_default();
        self.count -= taken.len();
        taken
    }
}

impl Leader<'_> {
    /// Answers a duplicate of the entry at `index`, or refuses it if that entry has another command.
    #[cold]
    pub(super) fn check_duplicate<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        index: Index,
        duplicate: Duplicate,
    ) {
        let first = match context.log.entries(self.id(), index, index, 1) {
            Lent::Memory(entries) => {
                let mut records = entries.pieces().flat_map(|it| record::lent_records(it));
                records
                    .next()
                    .map(|it| CommandDigest::of_entry(it.payload()))
            }
            Lent::OnDisk if duplicate.digest != CommandDigest::ANY => {
                return match self.state.duplicates.push(index, duplicate) {
                    true => self.read_for_duplicates(context),
                    false => self.refuse_not_ready(context, duplicate.to),
                };
            }
            Lent::OnDisk | Lent::Absent => None,
        };
        self.settle(context, duplicate, first.unwrap_or(CommandDigest::ANY));
    }

    /// Their clients send them again.
    pub(super) fn refuse_duplicates<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        while let Some(&index) = self.state.duplicates.waiting.keys().next() {
            for duplicate in self.state.duplicates.take(index) {
                self.refuse_not_ready(context, duplicate.to);
            }
        }
    }

    fn settle<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        duplicate: Duplicate,
        first: CommandDigest,
    ) {
        match duplicate.digest.contradicts(first) {
            true => context.refuse(duplicate.to, self.head(), &Refusal::UnknownSession),
            false => self.answer_when_received(context, duplicate.to, duplicate.name),
        }
    }

    fn read_for_duplicates<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        while let Some((first, last)) = self.state.duplicates.wanted() {
            if !matches!(
                context.log.entries(self.id(), first, first, 1),
                Lent::OnDisk
            ) {
                for duplicate in self.state.duplicates.take(first) {
                    self.check_duplicate(context, first, duplicate);
                }
            } else if context.loads.try_begin() {
                self.state.duplicates.is_reading = true;
                let replica = (self.id(), self.replica.number());
                context.load(replica, first, last, LoadFor::Duplicates(first));
            } else {
                self.refuse_duplicates(context);
            }
        }
    }
}

impl Group {
    /// Entries from `first` on were read. If the read has failed, there are no records.
    pub(super) fn on_duplicates_loaded<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        first: Index,
        records: &[u8],
    ) {
        let is_serving = self.serving().is_ok();
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        leader.state.duplicates.is_reading = false;
        if !is_serving {
            return leader.refuse_duplicates(context);
        }
        for record in record::lent_records(records) {
            for duplicate in leader.state.duplicates.take(record.index()) {
                leader.settle(
                    context,
                    duplicate,
                    CommandDigest::of_entry(record.payload()),
                );
            }
        }
        // An entry that cannot be read must not keep its output from an honest client.
        for duplicate in leader.state.duplicates.take(first) {
            leader.settle(context, duplicate, CommandDigest::ANY);
        }
        leader.read_for_duplicates(context);
        self.touch(context);
    }
}
