//! What the expansion of `operations!` calls; not to be called directly.

use crate::encoding::codec::{Decode, Encode};
use crate::encoding::pieces::{Arena, DecodeError, Sink, Stream};
use crate::encoding::trial;
use crate::interface::context::{Commit, Context, View};
use crate::interface::fullness::Shortage;
use crate::interface::machine::{Answer, Apply, Machine, OUTPUT_BYTES_CEILING, Residual};
use crate::interface::operations::{Call, Frozen, Thawed, Unfit};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// The residual of a machine without state.
struct EmptyResidual;

impl Frozen for EmptyResidual {
    fn write(&self, _: &mut Vec<u8>) {}

    fn write_to(&self, _: &mut dyn Sink) {}
}

/// A residual of an older version that only [`Residual::restore_old`] can read.
struct UndecodedResidual(Vec<u8>);

/// A residual that is written as an older version did.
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

#[inline]
pub fn check<'a, M, C>(bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: Apply<C>,
    C: Decode<'a>,
{
    C::decode(bytes)?;
    Ok(output_bytes_max::<M, C>())
}

#[inline]
pub fn growth_bytes<'a, M, C>(machine: &M, bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: Apply<C>,
    C: Decode<'a>,
{
    Ok(machine.growth_bytes(&C::decode(bytes)?))
}

/// A command that does not decode is refused later, by its own code.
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

/// Reads a residual. Only the code of the machine can read one from an older version, and it does so when the machine
/// is made.
pub fn thaw_residual<M: Residual>(version: u32, bytes: &mut Stream) -> Result<Thawed, DecodeError> {
    Ok(match read_residual::<M>(version, bytes) {
        Some(frozen) => Box::new(frozen?),
        None => Box::new(UndecodedResidual(bytes.rest())),
    })
}

pub fn restore_thawed<M: Residual>(
    version: u32,
    options: M::Options,
    thawed: Thawed,
) -> Result<M, DecodeError> {
    match thawed.downcast::<UndecodedResidual>() {
        Ok(unread) => M::restore_old(version, options, &unread.0),
        Err(thawed) => Ok(M::restore(
            options,
            *thawed.downcast().map_err(|_| DecodeError)?,
        )),
    }
}

/// Checks a residual without keeping it. Only the code of the machine can read one from an older version.
pub fn try_residual<M: Residual>(version: u32, bytes: &mut Stream) -> Result<(), DecodeError> {
    trial::run(|| read_residual::<M>(version, bytes))
        .ok_or(DecodeError)?
        .map(|_| ())
}

fn read_residual<M: Residual>(
    version: u32,
    bytes: &mut Stream,
) -> Option<Result<M::Frozen, DecodeError>> {
    match version >= M::FROZEN_SINCE {
        true => Some(M::Frozen::decode_from(bytes, &Arena::default())),
        false => M::read_old(version, bytes),
    }
}

pub fn freeze_nothing() -> Box<dyn Frozen> {
    Box::new(EmptyResidual)
}

pub fn restore_nothing<M: Machine>(
    options: M::Options,
    bytes: &mut Stream,
) -> Result<M, DecodeError> {
    try_nothing(bytes)?;
    Ok(M::new(options))
}

pub fn try_nothing(bytes: &mut Stream) -> Result<(), DecodeError> {
    if bytes.is_at_end() {
        Ok(())
    } else {
        Err(DecodeError)
    }
}

/// Options whose type may be one that can be written, or not. Of the two traits that write them, a method call
/// finds the one that needs a reference less, if the type has it.
pub struct Written<'a, T>(pub &'a T);

pub trait ByEncoding {
    fn write(&self, out: &mut Vec<u8>) -> bool;
}

impl<T: Encode> ByEncoding for Written<'_, T> {
    fn write(&self, out: &mut Vec<u8>) -> bool {
        self.0.encode(out);
        true
    }
}

pub trait ByNothing {
    fn write(&self, out: &mut Vec<u8>) -> bool;
}

impl<T> ByNothing for &Written<'_, T> {
    fn write(&self, _: &mut Vec<u8>) -> bool {
        false
    }
}

/// Fails to compile if two commands or two queries of a machine have the same number, because the second would never
/// run. Each is listed with the first letter of its kind.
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
/// If two of them have the same number.
pub const fn demand_own_numbers(operations: &[(u8, u16)]) {
    let mut at = 0;
    while at < operations.len() {
        let mut before = 0;
        while before < at {
            let ((kind, id), (other_kind, other_id)) = (operations[at], operations[before]);
            assert!(
                kind != other_kind || id != other_id,
                "two commands, or two queries, of this machine have one number"
            );
            before += 1;
        }
        at += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::demand_own_numbers;

    #[test]
    fn a_command_and_a_query_may_have_one_number() {
        demand_own_numbers(&[(b'c', 1), (b'q', 1), (b'c', 2)]);
    }

    #[test]
    #[should_panic(expected = "have one number")]
    fn two_commands_with_one_number_do_not_compile() {
        demand_own_numbers(&[(b'c', 1), (b'q', 2), (b'c', 1)]);
    }
}
