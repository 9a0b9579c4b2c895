//! The right to an entry of the log, as a value that a machine owns. Dropping it releases the entry.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::fmt;
use core::ops::Deref;
use margay_types::Index;

const PART_BITS: u32 = 16;

/// An entry and one of its parts. The order is that of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartId(pub(crate) u64);

impl PartId {
    /// The greatest index that leaves room for a part.
    pub(crate) const INDEX_MAX: u64 = u64::MAX >> PART_BITS;

    pub(crate) fn new(index: Index, part: u16) -> Self {
        assert!(index.number() <= Self::INDEX_MAX, "entry {index} is kept");
        Self(index.number() << PART_BITS | u64::from(part))
    }

    pub(crate) fn index(self) -> Index {
        Index::new(self.0 >> PART_BITS)
    }

    pub(crate) fn part(self) -> u16 {
        let [low, high, ..] = self.0.to_le_bytes();
        u16::from_le_bytes([low, high])
    }
}

/// What a dropped handle means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DropMode {
    /// It releases its part.
    #[default]
    Release,
    /// Nothing: the machine is torn down.
    Ignored,
    /// The same, and collections leave their content to be dropped later.
    Deferred,
}

/// What is left of a collection. Each step drops one value.
pub(crate) type Leftover = Box<dyn Iterator<Item = ()>>;

/// What the handles of one machine have done since its host last looked.
#[derive(Default)]
pub(crate) struct HandleChanges {
    pub(crate) drop_mode: Cell<DropMode>,
    pub(crate) kept: RefCell<Vec<PartId>>,
    pub(crate) dropped: RefCell<Vec<PartId>>,
    pub(crate) leftovers: RefCell<Vec<Leftover>>,
}

struct Handle {
    id: PartId,
    changes: Rc<HandleChanges>,
}

const _: () = assert!(size_of::<Kept<()>>() <= 16);

impl Drop for Handle {
    fn drop(&mut self) {
        if self.changes.drop_mode.get() == DropMode::Release {
            self.changes.dropped.borrow_mut().push(self.id);
        }
    }
}

/// The right to keep the entry of a command. What is not kept when the callback returns is released.
pub struct Keep<'a> {
    index: Index,
    parts: u16,
    changes: &'a Rc<HandleChanges>,
}

impl<'a> Keep<'a> {
    pub(crate) fn new(index: Index, changes: &'a Rc<HandleChanges>) -> Self {
        Self {
            index,
            parts: 1,
            changes,
        }
    }

    pub(crate) fn of_parts(self, parts: u16) -> Self {
        Self { parts, ..self }
    }

    /// Keeps the entry for as long as the result lives. This is part 0.
    #[must_use = "dropping it releases the entry"]
    pub fn with<T>(self, value: T) -> Kept<T> {
        self.part(0, value)
    }

    /// Keeps one of several effects. The entry stays for as long as any of its parts lives.
    ///
    /// # Panics
    /// If `part` is not below [`ApplyKept::parts`](crate::ApplyKept::parts). Keeping a part twice stops the group.
    #[must_use = "dropping it releases the part"]
    pub fn part<T>(&self, part: u16, value: T) -> Kept<T> {
        assert!(
            part < self.parts,
            "part {part} is kept of a command with {} parts: implement `ApplyKept::parts`",
            self.parts
        );
        let id = PartId::new(self.index, part);
        self.changes.kept.borrow_mut().push(id);
        let changes = Rc::clone(self.changes);
        Kept {
            value,
            handle: Handle { id, changes },
        }
    }
}

impl fmt::Debug for Keep<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Keep({})", self.index)
    }
}

/// A value with the entry that made it. The entry stays in the log until this is dropped.
///
/// The value cannot be changed, because a rebuild makes it from the entry again. Put what changes into the residual.
/// It is neither `Clone` nor `Send`, so it cannot get into a frozen state, whose thread would drop it at any time:
///
/// ```compile_fail
/// let map: margay_machine::shared::Map<u64, margay_machine::Kept<u64>> = Default::default();
/// ```
///
/// ```compile_fail
/// fn frozen<T: Send>() {}
/// frozen::<std::sync::Arc<margay_machine::Kept<u64>>>();
/// ```
pub struct Kept<T> {
    value: T,
    handle: Handle,
}

impl<T> Kept<T> {
    /// The index of the entry.
    #[must_use]
    pub fn index(&self) -> Index {
        self.handle.id.index()
    }

    /// Which part of the entry this is.
    #[must_use]
    pub fn part(&self) -> u16 {
        self.handle.id.part()
    }

    /// Releases the entry, and returns the value.
    pub fn release(self) -> T {
        self.value
    }

    pub(crate) fn changes(&self) -> &Rc<HandleChanges> {
        &self.handle.changes
    }
}

impl<T> Deref for Kept<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for Kept<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, part) = (self.index(), self.part());
        write!(formatter, "Kept({index}.{part}, {:?})", self.value)
    }
}
