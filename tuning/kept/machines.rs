//! Two small machines that keep their entries. Values are text, which serde copies in one piece.

use crate::allocator;
use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Keep, Kept, Live, Machine, Never, Residual, View,
    kept, operations,
};
use serde::{Deserialize, Serialize};

/// A map in which each value keeps its entry.
#[derive(Default)]
pub(crate) struct Values(kept::Map<u64, Box<str>>);

#[derive(Serialize, Deserialize)]
pub(crate) struct Store<'a> {
    pub(crate) key: u64,
    pub(crate) value: &'a str,
}

operations! { Values {
    kept 1 Store<'_>;
    query 1 Count;
    residual
} }

impl Machine for Values {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::default()
    }
}

impl Residual for Values {
    type Frozen = ();

    fn freeze(&self) {}

    fn restore((): (), (): ()) -> Self {
        Self::default()
    }
}

impl ApplyKept<Store<'_>> for Values {
    type Output = ();
    const OUTPUT_BYTES_MAX: usize = 0;

    fn apply(&mut self, commit: Commit<Store<'_>>, keep: Keep<'_>, _: &mut Context<Self>) {
        let Store { key, value } = commit.command;
        self.0.insert(key, keep.with(value.into()));
    }

    fn reinstate(&mut self, live: Live<'_, Store<'_>>, keep: Keep<'_>) {
        let Store { key, value } = live.command;
        self.0.insert(key, keep.with(value.into()));
    }
}

impl Answer<Count> for Values {
    type Output<'a> = u64;

    fn answer(&self, _: Count, _: &View) -> u64 {
        self.0.len() as u64
    }
}

/// Stores nothing but handles, in room that is reserved. So all other memory is Margay's.
pub(crate) struct Handles {
    room: usize,
    handles: Vec<Kept<()>>,
}

/// Makes room for so many handles.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reserve(pub(crate) usize);

/// Is kept for ever.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hold<'a>(pub(crate) &'a str);

/// Asks for the number of entries that the machine keeps.
#[derive(Serialize, Deserialize)]
pub(crate) struct Count;

/// Asks for the bytes that the process has allocated. Only a benchmark may answer from outside its state.
#[derive(Serialize, Deserialize)]
pub(crate) struct Allocated;

operations! { Handles {
    command 1 Reserve;
    kept 2 Hold<'_>;
    query 1 Count;
    query 2 Allocated;
    residual
} }

impl Machine for Handles {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::restore((), 0)
    }
}

impl Residual for Handles {
    type Frozen = usize;

    fn freeze(&self) -> usize {
        self.room
    }

    fn restore((): (), room: usize) -> Self {
        let handles = Vec::with_capacity(room);
        Self { room, handles }
    }
}

impl Apply<Reserve> for Handles {
    type Output = ();

    fn apply(&mut self, commit: Commit<Reserve>, _: &mut Context<Self>) {
        self.room = commit.command.0;
        self.handles.reserve_exact(self.room);
    }
}

impl ApplyKept<Hold<'_>> for Handles {
    type Output = ();
    const OUTPUT_BYTES_MAX: usize = 0;

    fn apply(&mut self, _: Commit<Hold<'_>>, keep: Keep<'_>, _: &mut Context<Self>) {
        self.handles.push(keep.with(()));
    }

    fn reinstate(&mut self, _: Live<'_, Hold<'_>>, keep: Keep<'_>) {
        self.handles.push(keep.with(()));
    }
}

impl Answer<Count> for Handles {
    type Output<'a> = u64;

    fn answer(&self, _: Count, _: &View) -> u64 {
        self.handles.len() as u64
    }
}

impl Answer<Allocated> for Handles {
    type Output<'a> = u64;

    fn answer(&self, _: Allocated, _: &View) -> u64 {
        allocator::settle()
    }
}
