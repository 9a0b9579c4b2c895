//! The commands that a machine is about to apply.

use crate::encoding::codec::Decode;
use crate::entries::command_header::CommandView;
use crate::shared::BATCH_KEYS_MAX;
use core::fmt;
use core::marker::PhantomData;
use margay_types::OperationId;

/// Gives the next command from a place on, and moves the place behind it. The first place is 0.
pub type NextCommand<'a> = &'a dyn Fn(&mut usize) -> Option<CommandView<'a>>;

/// The next commands in the log, at most 16: see [`Machine::look_ahead`](crate::Machine::look_ahead). They are only
/// read when they are asked for.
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
