//! Helper functions for the code that `operations!` generates. Do not call them directly.
//!
//! They decode and dispatch commands and queries. They also save and restore the *residual*, which is the state that a
//! machine writes into a checkpoint. *Freezing* takes a snapshot of the residual. *Thawing* decodes a residual without
//! creating the machine yet.

use crate::encoding::codec::{Decode, Encode};
use crate::encoding::pieces::{Arena, DecodeError, Sink, Stream};
use crate::encoding::trial;
use crate::interface::context::{Commit, Context, View};
use crate::interface::fullness::Shortage;
use crate::interface::machine::{Answer, Apply, Machine, OUTPUT_BYTES_CEILING, Residual};
use crate::interface::operations::{Call, Frozen, Thawed, Unfit};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// The residual of a stateless machine.
struct EmptyResidual;

impl Frozen for EmptyResidual {
    fn write(&self, _: &mut Vec<u8>) {}

    fn write_to(&self, _: &mut dyn Sink) {}
}

/// The bytes of a residual that an older version of the machine wrote, and that only [`Residual::restore_old`] can
/// decode.
struct UndecodedResidual(Vec<u8>);

/// A frozen residual that is to be written in the format of an older version of the machine.
struct OldVersionResidual<M: Residual> {
    version: u32,
    frozen: M::Frozen,
}

impl<M: Residual> Frozen for OldVersionResidual<M> {
    fn write(&self, out: &mut Vec<u8>) {
        self.write_to(out);
    }

    fn write_to(&self, sink: &mut dyn Sink) {
        M::write_old(self.version, &self.frozen, sink);
    }
}

/// Decodes and applies a command, and appends its encoded output to `out`.
#[inline]
pub fn apply<'a, M, C>(
    machine: &mut M,
    call: Call<'a>,
    context: &mut Context<M>,
    out: &mut Vec<u8>,
) -> Result<(), Unfit>
where
    M: Apply<C>,
    C: Decode<'a>,
{
    let command = C::decode(call.bytes)?;
    let Call { place, .. } = call;
    let commit = Commit {
        index: place.index,
        time: place.time,
        session: place.session,
        command,
    };
    machine.apply(commit, context).encode(out);
    Ok(())
}

/// Checks that the command decodes, and returns the maximum size of its output in bytes.
#[inline]
pub fn check<'a, M, C>(bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: Apply<C>,
    C: Decode<'a>,
{
    C::decode(bytes)?;
    Ok(output_bytes_max::<M, C>())
}

/// Decodes a command, and returns the machine's estimate of the memory that applying it would take.
#[inline]
pub fn growth_bytes<'a, M, C>(machine: &M, bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: Apply<C>,
    C: Decode<'a>,
{
    Ok(machine.growth_bytes(&C::decode(bytes)?))
}

/// Decodes a command, and returns the machine's estimate of how many items of the state it changes.
pub fn changed_items<'a, M, C>(machine: &M, bytes: &'a [u8]) -> usize
where
    M: Apply<C>,
    C: Decode<'a>,
{
    C::decode(bytes).map_or(1, |command| machine.changed_items(&command))
}

/// Returns whether the command must be refused during this shortage of disk space or memory. Returns `false` for a
/// command that does not decode, because a later check refuses it with the appropriate error.
pub fn needs_room<'a, M, C>(machine: &M, bytes: &'a [u8], shortage: Shortage) -> bool
where
    M: Apply<C>,
    C: Decode<'a>,
{
    C::decode(bytes).is_ok_and(|command| machine.needs_room(&command, shortage))
}

#[inline]
pub const fn output_bytes_max<M, C>() -> usize
where
    M: Apply<C>,
{
    const {
        assert!(
            M::OUTPUT_BYTES_MAX <= OUTPUT_BYTES_CEILING,
            "outputs have at most 64 KiB"
        );
    };
    M::OUTPUT_BYTES_MAX
}

/// Returns the first version of the machine that has the command `C`. Does not compile if that version is above
/// `M::VERSION`.
#[inline]
pub const fn since<M, C>() -> u32
where
    M: Apply<C>,
{
    const {
        assert!(
            M::SINCE <= M::VERSION,
            "a command is not of a later version than its machine"
        );
    };
    M::SINCE
}

/// Decodes and answers a query, and appends the encoded answer to `out`.
#[inline]
pub fn answer<'a, M, Q>(
    machine: &M,
    bytes: &'a [u8],
    view: &View,
    out: &mut Vec<u8>,
) -> Result<(), Unfit>
where
    M: Answer<Q>,
    Q: Decode<'a>,
{
    let query = Q::decode(bytes)?;
    machine.answer(query, view).encode(out);
    Ok(())
}

/// Takes a snapshot of the residual, to be written in the format of the machine's `version`. `FROZEN_SINCE` is the
/// first version that uses the current format.
pub fn freeze_residual<M: Residual>(machine: &M, version: u32) -> Box<dyn Frozen> {
    let frozen = machine.freeze();
    if version >= M::FROZEN_SINCE {
        Box::new(frozen)
    } else {
        Box::new(OldVersionResidual::<M> { version, frozen })
    }
}

pub fn restore_residual<M: Residual>(
    version: u32,
    options: M::Options,
    bytes: &mut Stream,
) -> Result<M, DecodeError> {
    restore_thawed(version, options, thaw_residual::<M>(version, bytes)?)
}

/// Decodes a residual that `version` of the machine wrote. If the residual has an older format that the machine's
/// `read_old` does not handle, its bytes are kept as they are. `restore_thawed` then passes them to `restore_old`.
pub fn thaw_residual<M: Residual>(version: u32, bytes: &mut Stream) -> Result<Thawed, DecodeError> {
    Ok(match read_residual::<M>(version, bytes) {
        Some(frozen) => Box::new(frozen?),
        None => Box::new(UndecodedResidual(bytes.rest())),
    })
}

/// Creates the machine from the result of `thaw_residual`.
pub fn restore_thawed<M: Residual>(
    version: u32,
    options: M::Options,
    thawed: Thawed,
) -> Result<M, DecodeError> {
    match thawed.downcast::<UndecodedResidual>() {
        Ok(undecoded) => M::restore_old(version, options, &undecoded.0),
        Err(thawed) => Ok(M::restore(
            options,
            *thawed.downcast().map_err(|_| DecodeError)?,
        )),
    }
}

/// Validates a residual by decoding it and discarding the content. Fails for a residual in an older format, unless the
/// machine's `read_old` handles it.
pub fn try_residual<M: Residual>(version: u32, bytes: &mut Stream) -> Result<(), DecodeError> {
    trial::run(|| read_residual::<M>(version, bytes))
        .ok_or(DecodeError)?
        .map(|_| ())
}

/// Decodes a residual. Returns `None` if it has an older format that the machine's `read_old` does not handle.
fn read_residual<M: Residual>(
    version: u32,
    bytes: &mut Stream,
) -> Option<Result<M::Frozen, DecodeError>> {
    match version >= M::FROZEN_SINCE {
        true => Some(M::Frozen::decode_from(bytes, &Arena::default())),
        false => M::read_old(version, bytes),
    }
}

/// Returns the snapshot of a machine that has no residual.
pub fn freeze_nothing() -> Box<dyn Frozen> {
    Box::new(EmptyResidual)
}

/// Restores a machine that has no residual. Fails unless `bytes` is empty.
pub fn restore_nothing<M: Machine>(
    options: M::Options,
    bytes: &mut Stream,
) -> Result<M, DecodeError> {
    try_nothing(bytes)?;
    Ok(M::new(options))
}

/// Validates the residual of a machine that has none: fails unless `bytes` is empty.
pub fn try_nothing(bytes: &mut Stream) -> Result<(), DecodeError> {
    if bytes.is_at_end() {
        Ok(())
    } else {
        Err(DecodeError)
    }
}

/// Wraps a machine's options, so that they can be encoded if their type implements `Encode`.
///
/// This uses autoref specialization. The call `(&Written(options)).write(..)` resolves to `ByEncoding` if the type
/// implements `Encode`, and to `ByNothing` otherwise.
pub struct Written<'a, T>(pub &'a T);

/// The case of options that implement `Encode`: `write` appends them to `out` and returns `true`.
pub trait ByEncoding {
    fn write(&self, out: &mut Vec<u8>) -> bool;
}

impl<T: Encode> ByEncoding for Written<'_, T> {
    fn write(&self, out: &mut Vec<u8>) -> bool {
        self.0.encode(out);
        true
    }
}

/// The fallback for options that do not implement `Encode`: `write` appends nothing and returns `false`.
pub trait ByNothing {
    fn write(&self, out: &mut Vec<u8>) -> bool;
}

impl<T> ByNothing for &Written<'_, T> {
    fn write(&self, _: &mut Vec<u8>) -> bool {
        false
    }
}

/// Asserts that the ids of a machine's commands are unique, and likewise those of its queries. Of two operations with
/// the same id, the second would never run. `operations!` calls this in a constant, so a duplicate is a compile error.
///
/// Each element of `operations` is a kind (`b'c'` for a command, `b'q'` for a query) and an id.
///
/// ```
/// # use margay_machine::{Apply, Commit, Context, Machine, Never, operations};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Push;
/// # #[derive(Serialize, Deserialize)] struct Pop;
/// # struct Queue;
/// # impl Machine for Queue { type Options = (); type Event = Never; fn new((): ()) -> Self { Self } }
/// # impl Apply<Push> for Queue {
/// #     type Output = ();
/// #     fn apply(&mut self, _: Commit<Push>, _: &mut Context<Self>) {}
/// # }
/// # impl Apply<Pop> for Queue {
/// #     type Output = ();
/// #     fn apply(&mut self, _: Commit<Pop>, _: &mut Context<Self>) {}
/// # }
/// operations! { Queue { command 1 Push; command 2 Pop; stateless } }
/// ```
///
/// ```compile_fail
/// # use margay_machine::{Apply, Commit, Context, Machine, Never, operations};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Push;
/// # #[derive(Serialize, Deserialize)] struct Pop;
/// # struct Queue;
/// # impl Machine for Queue { type Options = (); type Event = Never; fn new((): ()) -> Self { Self } }
/// # impl Apply<Push> for Queue {
/// #     type Output = ();
/// #     fn apply(&mut self, _: Commit<Push>, _: &mut Context<Self>) {}
/// # }
/// # impl Apply<Pop> for Queue {
/// #     type Output = ();
/// #     fn apply(&mut self, _: Commit<Pop>, _: &mut Context<Self>) {}
/// # }
/// operations! { Queue { command 1 Push; command 1 Pop; stateless } }
/// ```
///
/// # Panics
/// Panics if two operations of the same kind have the same id.
pub const fn demand_own_numbers(operations: &[(u8, u16)]) {
    let mut at = 0;
    while at < operations.len() {
        let mut earlier = 0;
        while earlier < at {
            let ((kind, id), (other_kind, other_id)) = (operations[at], operations[earlier]);
            assert!(
                kind != other_kind || id != other_id,
                "two commands, or two queries, of this machine have one number"
            );
            earlier += 1;
        }
        at += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::demand_own_numbers;

    #[test]
    fn a_command_and_a_query_may_share_an_id() {
        demand_own_numbers(&[(b'c', 1), (b'q', 1), (b'c', 2)]);
    }

    #[test]
    #[should_panic(expected = "have one number")]
    fn duplicate_command_ids_panic() {
        demand_own_numbers(&[(b'c', 1), (b'q', 2), (b'c', 1)]);
    }
}
