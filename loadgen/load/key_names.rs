//! Gives the keys of one thread their names.
//!
//! The threads of all generators take turns in one sequence of names, so that no two threads write the same key. In a
//! *spread* keyspace, the hash of a key determines its group. A thread there skips the names that belong to other
//! groups, because other clients could neither read nor delete a key outside its group.

use crate::failure::{Exit, Failure};
use crate::options::Run;
use crate::plan::keys::KeyFormatter;
use margay_types::GroupId;
use margay_wire::admin::Slots;
use std::collections::BTreeMap;
use std::ops::Range;

/// Converts the numbers of a thread's keys, which count from 0, to their names.
#[derive(Debug)]
pub(crate) struct KeyNames {
    /// The thread's turn `n` has the position `offset + n * stride` in the sequence.
    offset: u32,
    stride: u32,
    /// The position of each key in a spread keyspace. Otherwise it is empty, and key `n` takes turn `n`.
    positions: Vec<u32>,
    formatter: KeyFormatter,
}

impl KeyNames {
    pub(crate) fn new(options: &Run, thread: u16) -> Self {
        let part = options.part();
        Self {
            offset: u32::from(thread) * u32::from(part.count) + u32::from(part.number - 1),
            stride: u32::from(options.threads()) * u32::from(part.count),
            positions: Vec::new(),
            formatter: KeyFormatter::new(options.target.key_bytes()),
        }
    }

    /// Chooses names that belong to the right groups. `unnamed` has the numbers of the keys of each group.
    pub(crate) fn route(
        &mut self,
        slots: &Slots,
        mut unnamed: BTreeMap<GroupId, Range<u32>>,
    ) -> Result<(), Failure> {
        let mut unnamed_count = unnamed.values().map(ExactSizeIterator::len).sum();
        self.positions = vec![0; unnamed_count];
        let mut turns = (self.offset..=u32::MAX).step_by(self.stride as usize);
        while unnamed_count > 0 {
            let position = turns.next().ok_or_else(|| {
                Failure::new(Exit::Refused, "too few names of keys belong to a group")
                    .remedy("lower --keys, or raise --clients")
            })?;
            let group = slots.group_of(self.formatter.of(position));
            if let Some(number) = unnamed.get_mut(&group).and_then(Iterator::next) {
                self.positions[number as usize] = position;
                unnamed_count -= 1;
            }
        }
        Ok(())
    }

    pub(crate) fn of(&mut self, number: u32) -> &[u8] {
        let routed = self.positions.get(number as usize).copied();
        let position = routed.unwrap_or_else(|| self.offset + number * self.stride);
        self.formatter.of(position)
    }
}
