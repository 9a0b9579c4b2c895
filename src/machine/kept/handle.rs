//! The handles with which a state machine keeps log entries on disk as part of its state.
//!
//! With each `ApplyKept` command, the machine receives a `Keep`. It can use the `Keep` to wrap a value in a `Kept`. The
//! command's entry stays on disk for as long as the machine owns that `Kept`. Dropping the `Kept` *releases* the entry.
//! A command with several effects can be kept in numbered *parts*, each with its own handle.
//!
//! Handles record in `HandleChanges` when they are created and dropped. The `Host`, which runs the machine, processes
//! these records after each entry.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::fmt;
use core::ops::Deref;
use margay_types::Index;

/// The number of low bits of a `PartId` that hold the part number.
const PART_BITS: u32 = 16;

/// An entry's index and the number of one of its parts, packed so that ids sort in the order of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartId(pub(crate) u64);

impl PartId {
    /// The highest index that fits into an id beside a part number.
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

/// The effect of dropping a handle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DropMode {
    /// The handle releases its part.
    #[default]
    Release,
    /// The handle releases nothing, because the machine is being discarded.
    Ignored,
    /// Like `Ignored`. In addition, a `kept::Map` that is dropped moves its values to `HandleChanges::leftovers`, so
    /// that they can be dropped later.
    Deferred,
}

/// The values of a discarded collection that have yet to be dropped. Each call of `next` drops one value.
pub(crate) type Leftover = Box<dyn Iterator<Item = ()>>;

/// The state that all handles of one machine share: the parts that were kept and dropped since the `Host` last
/// processed them.
#[derive(Default)]
pub(crate) struct HandleChanges {
    pub(crate) drop_mode: Cell<DropMode>,
    pub(crate) kept: RefCell<Vec<PartId>>,
    pub(crate) dropped: RefCell<Vec<PartId>>,
    pub(crate) leftovers: RefCell<Vec<Leftover>>,
}

/// Keeps one part of an entry until it is dropped.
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

/// Lets a state machine keep the log entry of the current command. If no part of the entry is kept when the callback
/// returns, the entry is released, so its disk space can be reclaimed.
pub struct Keep<'a> {
    index: Index,
    /// The number of parts that the command has.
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

    /// Sets the number of parts that the command has.
    pub(crate) fn with_part_count(self, parts: u16) -> Self {
        Self { parts, ..self }
    }

    /// Wraps `value` in a handle that keeps the entry until the handle is dropped. This keeps part 0 of the entry.
    #[must_use = "dropping it releases the entry"]
    pub fn with<T>(self, value: T) -> Kept<T> {
        self.part(0, value)
    }

    /// Wraps `value` in a handle for one part of a command that has several effects. The entry stays until the handles
    /// of all its parts are dropped.
    ///
    /// Keep each part at most once. Otherwise Margay stops the group's machine after the callback returns.
    ///
    /// # Panics
    /// Panics if `part` is not below [`ApplyKept::parts`](crate::ApplyKept::parts).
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

/// A value together with a handle to the log entry that created it. The entry stays in the log at least until the
/// `Kept` is dropped.
///
/// The value is immutable, because it is recreated from the entry after a restart. Put mutable state into the residual,
/// which is the state that goes into a checkpoint.
///
/// A `Kept` must not become part of the snapshot for a checkpoint, because the thread that encodes the snapshot would
/// drop it at an unpredictable time. To prevent that, `Kept` is neither `Clone` nor `Send`. These examples do not
/// compile:
///
/// ```compile_fail
/// let map: margay_machine::shared::Map<u64, margay_machine::Kept<u64>> = Default::default();
/// ```
///
/// ```compile_fail
/// fn frozen<T: Send>() {}
/// frozen::<std::sync::Arc<margay_machine::Kept<u64>>>();
/// ```
///
/// # Examples
///
/// ```
/// # use margay_machine::{Apply, ApplyKept, Commit, Context, Keep, Kept, Live, Machine, Never};
/// # use margay_machine::{operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Set(u64);
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Clear;
/// # operations! { Last { kept 1 Set; command 2 Clear; } }
/// # impl Machine for Last { type Options = (); type Event = Never; fn new(_: ()) -> Self { Self(None) } }
/// pub struct Last(Option<Kept<u64>>);
///
/// impl ApplyKept<Set> for Last {
///     type Output = ();
///     fn apply(&mut self, commit: Commit<Set>, keep: Keep<'_>, _: &mut Context<Self>) {
///         self.0 = Some(keep.with(commit.command.0));
///     }
/// #     fn reinstate(&mut self, live: Live<'_, Set>, keep: Keep<'_>) {
/// #         self.0 = Some(keep.with(live.command.0));
/// #     }
///     // ...
/// }
/// impl Apply<Clear> for Last {
///     type Output = ();
///     fn apply(&mut self, _: Commit<Clear>, _: &mut Context<Self>) {
///         self.0 = None; // dropping the `Kept` releases its entry
///     }
/// }
///
/// let mut host = testing::Host::<Last>::new();
/// let session = host.open();
/// host.call(session, &Set(7));
/// assert_eq!(host.live(), [host.index()]); // the entry of `Set` is kept
/// host.call(session, &Clear);
/// assert!(host.live().is_empty());
/// ```
pub struct Kept<T> {
    value: T,
    handle: Handle,
}

impl<T> Kept<T> {
    /// Returns the index of the entry.
    #[must_use]
    pub fn index(&self) -> Index {
        self.handle.id.index()
    }

    /// Returns the number of the part that this handle keeps.
    #[must_use]
    pub fn part(&self) -> u16 {
        self.handle.id.part()
    }

    /// Releases this handle's part of the entry, and returns the value.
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
