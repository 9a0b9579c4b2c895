//! The payloads of entries, and the operations, options, outputs and events of the ready machines.

use super::{Bound, Decoder, IN_PLACE, POSTCARD, Verdict};
use margay_machine::{
    Command, Decode, Index, Input, InputError, Limits, LogTime, OperationId, Operations, Query,
    Rules, SessionId, Settings, Unfit, View,
};
use margay_resources::{READY_NAMES, bench, kv, lock, map, queue};
use std::any::type_name;
use std::hint::black_box;

/// Queries are looked for below this number.
const QUERIES_MAX: u16 = 256;

/// A query is put to a new machine, whose empty maps take memory, too.
const ASKED: Bound = Bound {
    fixed_bytes: 2 * POSTCARD.fixed_bytes,
    ..POSTCARD
};

/// The decoders of a machine, with those of the outputs of these commands and queries.
macro_rules! machine {
    ($module:ident::$machine:ident, [$($command:ident),*], [$($query:ident),*]) => {
        operations::<$module::$machine>().into_iter().chain([
            $(output!($module::$command, <$module::$command as Command<$module::$machine>>::Output),)*
            $(output!($module::$query, <$module::$query as Query<$module::$machine>>::Output<'_>),)*
        ])
    };
}

macro_rules! output {
    ($operation:ty, $output:ty) => {
        Decoder::new(
            concat!("output of ", stringify!($operation)),
            POSTCARD,
            |bytes| accepts(<$output>::decode(bytes)),
        )
    };
}

fn accepts<T, E>(decoded: Result<T, E>) -> Verdict {
    black_box(decoded).is_ok().into()
}

/// The decoders of this family.
pub(crate) fn machines() -> Vec<Decoder> {
    let names = ["bench", "map", "lock", "queue", "kv"];
    assert_eq!(READY_NAMES, names, "each machine needs its row here");
    let mut decoders: Vec<Decoder> = (0..=u8::MAX).filter_map(entry).collect();
    decoders.extend(machine!(bench::Bench, [Append], [Mine, Total]));
    decoders.extend(machine!(
        map::Map,
        [Put, Delete, CompareAndSet, CompareAndDelete, Watch, Unwatch],
        [Get, List, DeletedAfter, ChangedAfter, DeletionsAfter]
    ));
    decoders.extend(machine!(lock::Locks, [Acquire, Release, Confirm], [Holder]));
    decoders.extend(machine!(
        queue::Queues,
        [
            Push,
            Take,
            Acknowledge,
            GiveBack,
            Extend,
            Retry,
            Purge,
            Delete
        ],
        [Read, List]
    ));
    decoders.extend(machine!(
        kv::Kv,
        [
            Txn, Stage, Staged, Grant, Revoke, Renew, Remaining, Compact, Listen, RenewAs, PutAs
        ],
        [
            Range, Changes, Value, Check, Leases, Attached, Status, Follow, LaterSteps, Overview,
            Salt
        ]
    ));
    decoders.extend([
        event::<map::Map>(),
        event::<lock::Locks>(),
        event::<queue::Queues>(),
        event::<kv::Kv>(),
    ]);
    decoders
}

/// The payload of an entry, if there is this kind. That of a command starts with the header that its client wrote.
fn entry(kind: u8) -> Option<Decoder> {
    let is_known = !matches!(Input::decode(kind, &[]), Err(InputError::Kind(_)));
    // Of all payloads, only this one is too particular to be found by chance.
    let settings = Settings {
        rules: Rules::NEWEST,
        limits: Limits::default(),
        machine_version: 1,
        outputs: &[],
        options: &[],
    };
    let read = move |payload: &[u8]| accepts(Input::decode(kind, payload));
    let decoder = Decoder::new(format!("entry of kind {kind}"), IN_PLACE, read);
    is_known.then(|| decoder.with_sample(settings.encode()))
}

fn event<M: Operations>() -> Decoder {
    Decoder::new(type_name::<M::Event>(), POSTCARD, |bytes| {
        accepts(M::Event::decode(bytes))
    })
}

/// Commands are checked as a leader does it. Queries have no such step, so an empty machine answers them.
fn operations<M: Operations>() -> Vec<Decoder> {
    let name = type_name::<M>();
    let options = |bytes: &[u8]| accepts(M::Options::decode(bytes));
    let mut decoders = vec![Decoder::new(format!("{name}: options"), POSTCARD, options)];
    for (id, _) in M::outputs() {
        let read = move |bytes: &[u8]| accepts(M::check_operation(id, bytes));
        decoders.push(Decoder::new(
            format!("{name}: command {id}"),
            POSTCARD,
            read,
        ));
    }
    for id in (0..QUERIES_MAX).map(OperationId::new) {
        if ask::<M>(id, &[]) != Err(Unfit::Unknown) {
            let read = move |bytes: &[u8]| accepts(ask::<M>(id, bytes));
            decoders.push(Decoder::new(format!("{name}: query {id}"), ASKED, read));
        }
    }
    decoders
}

fn ask<M: Operations>(query: OperationId, bytes: &[u8]) -> Result<(), Unfit> {
    let view = View {
        index: Index::new(1),
        time: LogTime::ZERO,
        session: Some(SessionId::new(1)),
    };
    M::new(M::Options::default()).answer_operation(query, bytes, &view, &mut Vec::new())
}
