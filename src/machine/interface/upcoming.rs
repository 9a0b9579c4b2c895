//! Lets a state machine preview the commands that it is about to apply, so that it can prefetch their data.

use crate::encoding::codec::Decode;
use crate::entries::command_header::CommandView;
use crate::shared::BATCH_KEYS_MAX;
use core::fmt;
use core::marker::PhantomData;
use margay_types::OperationId;

/// A function that reads upcoming commands from the log. Its argument is a cursor, which starts at 0. Each call returns
/// the next command and advances the cursor, or returns `None` at the end.
pub type NextCommand<'a> = &'a dyn Fn(&mut usize) -> Option<CommandView<'a>>;

/// Up to 16 of the next commands in the log: see [`Machine::look_ahead`](crate::Machine::look_ahead). They are read and
/// decoded lazily, when the machine iterates over them. Kept commands (`ApplyKept`) are left out.
pub struct Upcoming<'a, M> {
    next: NextCommand<'a>,
    machine: PhantomData<fn(M)>,
}

impl<'a, M> Upcoming<'a, M> {
    pub(crate) const fn new(next: NextCommand<'a>) -> Self {
        Self {
            next,
            machine: PhantomData,
        }
    }

    /// Decodes the upcoming commands that have the id `operation`, and skips those that fail to decode. Only the next
    /// `BATCH_KEYS_MAX` commands are examined, the number of keys that one prefetch handles.
    pub(crate) fn decoded<C: Decode<'a>>(
        &self,
        operation: OperationId,
    ) -> impl Iterator<Item = C> + use<'a, M, C> {
        let (next, mut cursor) = (self.next, 0);
        let commands = core::iter::from_fn(move || next(&mut cursor)).take(BATCH_KEYS_MAX);
        let of_type = commands.filter(move |it| it.operation == operation);
        of_type.filter_map(|it| C::decode(it.bytes).ok())
    }
}

impl<M> fmt::Debug for Upcoming<'_, M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Upcoming").finish_non_exhaustive()
    }
}
