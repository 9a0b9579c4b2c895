//! What the expansion of `operations!` calls for kept commands; not to be called directly.

use crate::encoding::codec::{Decode, Encode};
use crate::interface::context::{Commit, Context};
use crate::interface::machine::{ApplyKept, Machine, OUTPUT_BYTES_CEILING};
use crate::interface::operations::{Call, Operations, Unfit};
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};

#[inline]
pub fn apply<'a, M, C>(
    machine: &mut M,
    (call, keep): (Call<'a>, Keep<'_>),
    context: &mut Context<M>,
    out: &mut Vec<u8>,
) -> Result<(), Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    let command = C::decode(call.bytes)?;
    let keep = keep.of_parts(M::parts(&command));
    let commit = Commit {
        index: call.place.index,
        time: call.place.time,
        session: call.place.session,
        command,
    };
    machine.apply(commit, keep, context).encode(out);
    Ok(())
}

#[inline]
pub fn reinstate<'a, M, C>(
    machine: &mut M,
    live: Live<'a, &'a [u8]>,
    keep: Keep<'_>,
) -> Result<(), Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    let command = C::decode(live.command)?;
    let keep = keep.of_parts(M::parts(&command));
    machine.reinstate(live.with(command), keep);
    Ok(())
}

#[inline]
pub fn check<'a, M, C>(bytes: &'a [u8]) -> Result<usize, Unfit>
where
    M: ApplyKept<C>,
    C: Decode<'a>,
{
    C::decode(bytes)?;
    Ok(output_bytes_max::<M, C>())
}

#[inline]
pub const fn output_bytes_max<M: ApplyKept<C>, C>() -> usize {
    const {
        assert!(
            M::OUTPUT_BYTES_MAX <= OUTPUT_BYTES_CEILING,
            "outputs have at most 64 KiB"
        );
    };
    M::OUTPUT_BYTES_MAX
}

#[inline]
pub const fn since<M: ApplyKept<C>, C>() -> u32 {
    const {
        assert!(
            M::SINCE <= M::VERSION,
            "a command is not of a later version than its machine"
        );
    };
    M::SINCE
}

/// Raises a machine. `anew` makes it again from its residual, which would drop the handles of one that keeps.
pub fn raise<M: Machine>(
    (mut machine, keeps): (M, bool),
    options: M::Options,
    anew: impl FnOnce(M, M::Options) -> M,
) -> M {
    let keeps = keeps && !mutant::is(Mutant::RaiseDropsHandles);
    if !keeps {
        return anew(machine, options);
    }
    machine.on_raise(options);
    machine
}

pub fn alter<M: Operations>(
    mut machine: M,
    options: M::Options,
    anew: impl FnOnce(M, M::Options) -> M,
) -> M {
    if !M::HAS_KEPT_COMMANDS {
        return anew(machine, options);
    }
    machine.on_alter(options);
    machine
}
