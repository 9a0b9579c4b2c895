//! What is written into a cluster whose files are kept, and what it is asked in the end.

use crate::conversation::Operation;
use margay_machine::{Command, Machine, Query};
use margay_resources::bench::{Append, Bench, Total};
use margay_resources::map::{CompareAndSet, Delete, Get, Map, Put};
use released_program::gauge::{Gauge, Label, LabelOf, Reading};
use released_program::ledger::{Balance, CloseBooks, Deposit, Ledger, Page, Transfer, Visitors};
use released_program::queue::{Between, Done, Pop, Push, Queue};
use released_program::quota::{Buckets, Quota, Take};
use released_program::stamp::{Mark, Stamper};

/// Keys of every map.
const KEYS: [&[u8]; 4] = [b"", b"a", b"bee", b"long enough to be a key of its own"];

/// A command as bytes.
pub(crate) fn call<M: Machine, C: Command<M>>(command: &C) -> Operation {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    (C::OPERATION, bytes)
}

fn question<M: Machine, Q: Query<M>>(query: &Q) -> Operation {
    let mut bytes = Vec::new();
    query.encode(&mut bytes);
    (Q::OPERATION, bytes)
}

/// What a session does to a machine. It is done several times, and leaves another state each time.
pub(crate) fn commands(machine: &str) -> Vec<Operation> {
    match machine {
        "map" => map_commands(),
        "ledger" => ledger_commands(),
        "gauge" => {
            let reading = Reading {
                instrument: 1.into(),
                value: 21.into(),
            };
            let read = call::<Gauge, _>(&reading);
            vec![read.clone(), call::<Gauge, _>(&Label("north")), read]
        }
        "quota" => {
            let take = |tokens| Take {
                bucket: "one".to_owned(),
                tokens,
            };
            vec![call::<Quota, _>(&take(3)), call::<Quota, _>(&take(4))]
        }
        "stamp" => vec![call::<Stamper, _>(&Mark(b"abc"))],
        "queue" => {
            let push = |priority, job| call::<Queue, _>(&Push { priority, job });
            let pop = call::<Queue, _>(&Pop);
            let done = call::<Queue, _>(&Done);
            vec![push(2, "dry"), push(1, "wash"), pop.clone(), done, pop]
        }
        "bench" => {
            let append = |number: u64| {
                call::<Bench, _>(&Append {
                    payload: &number.to_le_bytes(),
                })
            };
            (1..=3).map(append).collect()
        }
        _ => panic!("no machine of ours: {machine}"),
    }
}

fn map_commands() -> Vec<Operation> {
    let put = |key| call::<Map, _>(&Put { key, value: key });
    let mut commands: Vec<Operation> = KEYS.into_iter().map(put).collect();
    let (key, value) = (KEYS[1], &b"set"[..]);
    for expected in [None, Some(1)] {
        commands.push(call::<Map, _>(&CompareAndSet {
            key,
            expected,
            value,
        }));
    }
    commands.push(call::<Map, _>(&Delete { key: KEYS[2] }));
    commands
}

fn ledger_commands() -> Vec<Operation> {
    let deposit = |account, amount| Deposit {
        account,
        amount,
        note: "a beginning",
    };
    let transfer = |from, to, amount| call::<Ledger, _>(&Transfer { from, to, amount });
    vec![
        call::<Ledger, _>(&deposit("ann", 20)),
        call::<Ledger, _>(&deposit("ben", 1)),
        transfer("ann", "ben", 15),
        transfer("ann", "eve", 1_000),
        transfer("eve", "ann", 1),
        call::<Ledger, _>(&CloseBooks),
    ]
}

/// What tells the whole state of a machine.
pub(crate) fn queries(machine: &str) -> Vec<Operation> {
    match machine {
        "map" => {
            let get = |key| question::<Map, _>(&Get { key });
            KEYS.into_iter().map(get).collect()
        }
        "ledger" => vec![
            question::<Ledger, _>(&Balance { account: "ann" }),
            question::<Ledger, _>(&Page {
                from: "",
                count: 99,
            }),
            question::<Ledger, _>(&Visitors),
        ],
        "gauge" => vec![question::<Gauge, _>(&LabelOf {})],
        "quota" => vec![question::<Quota, _>(&Buckets)],
        "stamp" => Vec::new(),
        "queue" => vec![question::<Queue, _>(&Between { from: 0, to: 9 })],
        "bench" => vec![question::<Bench, _>(&Total {})],
        _ => panic!("no machine of ours: {machine}"),
    }
}

/// A long value that is all zeros: it fills a log, and takes no room when the log is packed.
pub(crate) fn filler() -> Operation {
    let value = &vec![0; 512 << 10];
    call::<Map, _>(&Put {
        key: b"filler",
        value,
    })
}

/// Takes it out again.
pub(crate) fn without_filler() -> Operation {
    call::<Map, _>(&Delete { key: b"filler" })
}
