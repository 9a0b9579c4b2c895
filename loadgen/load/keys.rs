//! Issues the puts and reads of a load on the state machines `map` and `kv`, and checks their answers.
//!
//! Each thread has its own keys in each Raft group that it uses. That set of keys is called a *share*, and is used by
//! all of the thread's clients in the group. No other thread writes these keys, so the thread knows every change to
//! them.
//!
//! A thread numbers its keys from 0, and `KeyNames` gives them their names.
//!
//! Each value begins with a 64-bit *stamp* that identifies its put. The lower half is the number of the key, and the
//! upper half counts the thread's puts.
//!
//! A thread goes through these phases, of which `Count` and `Verify` serve only the correctness check:
//!
//! ```text
//!   Fill    puts each key once
//!   Count   reads how many puts each key has received so far (only on `kv`)
//!   Load    puts and reads keys at random
//!   Verify  reads each key back
//! ```

use crate::checks::versions::{KeyVersions, PutResult, ReadResult};
use crate::failure::Failure;
use crate::load::key_names::KeyNames;
use crate::load::queues::submit;
use crate::options::Run;
use crate::plan::keys::KeySampler;
use crate::plan::workload::{Kind, Workload, mix};
use margay_client::protocol::Question;
use margay_client::{Outcome, Protocol, QueryKey, SessionKey};
use margay_machine::{Decode, Encode, Query};
use margay_resources::kv::{self, Kv};
use margay_resources::map::{self, Map};
use margay_types::GroupId;
use margay_wire::admin::Slots;
use margay_wire::client::QueryLevel;
use std::collections::{BTreeSet, VecDeque};

const BAD_OUTPUT: &str = "an output is not valid";

/// The phase of a thread's work on its keys. Every phase except `Load` visits each key exactly once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Fill,
    Count,
    Load,
    Verify,
}

/// A read that is in flight: the number of its key, and the oldest version that the read may return. Each put gives a
/// key a higher version.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyRead {
    key: u32,
    min_version: u64,
}

/// The description of a broken rule, and the name of the affected key.
pub(crate) type KeyViolation = (&'static str, String);

/// One share: the thread's keys in one group, which are numbered `first..first + count`.
#[derive(Debug)]
struct Share {
    first: u32,
    count: u32,
    /// The number of keys that the current phase has visited. Not used in `Phase::Load`.
    visited_count: u32,
    sampler: KeySampler,
}

/// The keys of one thread.
#[derive(Debug)]
pub(crate) struct KeyLoad {
    phase: Phase,
    is_kv: bool,
    names: KeyNames,
    /// Generates the value that belongs to a stamp.
    values: Workload,
    /// What the answers have shown about each key, indexed by the key's number.
    versions: Vec<KeyVersions>,
    shares: Vec<Share>,
    /// For each client: the index of its share in `shares`, and the stamps of its puts in flight, oldest first.
    clients: Vec<(usize, VecDeque<u64>)>,
    put_count: u32,
    /// The numbers of successful and of failed operations in the current phase.
    counts: (u64, u64),
    scratch: Vec<u8>,
}

impl KeyLoad {
    /// Creates the state for one thread. `groups[i]` is the group of the thread's client `i`.
    pub(crate) fn new(
        options: &Run,
        thread: u16,
        groups: &[GroupId],
        slots: Option<&Slots>,
        seed: u64,
    ) -> Result<Self, Failure> {
        let (target, threads) = (&options.target, (thread.into(), options.threads().into()));
        let distinct = Vec::from_iter(BTreeSet::from_iter(groups));
        let split_evenly =
            |total: u32, (at, parts): (u32, u32)| total / parts + u32::from(at < total % parts);
        let (own_key_count, mut first) = (split_evenly(target.keys(), threads), 0);
        let parts = u32::try_from(distinct.len()).expect("groups are few");
        let share = |at| {
            let count = split_evenly(own_key_count, (at, parts));
            first += count;
            Share {
                first: first - count,
                count,
                visited_count: 0,
                sampler: KeySampler::new(target.skew(), count, mix(seed ^ u64::from(at))),
            }
        };
        let client = |group| (distinct.partition_point(|it| *it < group), VecDeque::new());
        let shares: Vec<Share> = (0..parts).map(share).collect();
        let mut names = KeyNames::new(options, thread);
        if let Some(slots) = slots {
            let numbers = shares.iter().map(|it| it.first..it.first + it.count);
            names.route(slots, distinct.iter().map(|it| **it).zip(numbers).collect())?;
        }
        Ok(Self {
            phase: Phase::Fill,
            is_kv: target.is_kv(),
            names,
            values: Workload::new(options.size, 0.0, seed)
                .with_incompressible(options.incompressible),
            versions: vec![KeyVersions::default(); own_key_count as usize],
            shares,
            clients: groups.iter().map(client).collect(),
            put_count: 0,
            counts: (0, 0),
            scratch: Vec::new(),
        })
    }

    pub(crate) fn begin_phase(&mut self, phase: Phase) {
        (self.phase, self.counts) = (phase, (0, 0));
        self.shares
            .iter_mut()
            .for_each(|share| share.visited_count = 0);
    }

    /// Returns the numbers of successful and of failed operations in the current phase.
    pub(crate) const fn counts(&self) -> (u64, u64) {
        self.counts
    }

    /// Returns the kind of the next operation. The randomly `drawn` kind applies only in `Phase::Load`.
    pub(crate) const fn kind(&self, drawn: Kind) -> Kind {
        match self.phase {
            Phase::Fill => Kind::Write,
            Phase::Load => drawn,
            Phase::Count | Phase::Verify => Kind::Read,
        }
    }

    /// Returns the key for a client's next operation. That is a random key of its share in `Phase::Load`, and otherwise
    /// the first unvisited one, if any is left.
    fn next_key(&mut self, client: usize) -> Option<u32> {
        let share = &mut self.shares[self.clients[client].0];
        match self.phase == Phase::Load {
            true => Some(share.first + share.sampler.draw()),
            false => {
                (share.visited_count < share.count).then_some(share.first + share.visited_count)
            }
        }
    }

    fn on_issued(&mut self, client: usize) {
        self.shares[self.clients[client].0].visited_count += u32::from(self.phase != Phase::Load);
    }

    /// Issues a put for a client. Returns `None` if the phase has no key left for the client, or if the session does
    /// not accept the command.
    pub(crate) fn put(&mut self, client: usize, to: (&mut Protocol, SessionKey)) -> Option<()> {
        let number = self.next_key(client)?;
        self.put_count = self.put_count.wrapping_add(1);
        let stamp = u64::from(self.put_count) << 32 | u64::from(number);
        self.scratch.clear();
        self.values.write_payload(0, stamp, &mut self.scratch);
        let key = self.names.of(number);
        let value = &self.scratch[..];
        match self.is_kv {
            true => submit::<Kv, _>(to, &kv::Txn::put(key, value)),
            false => submit::<Map, _>(to, &map::Put { key, value }),
        }?;
        // Prefetch the key's state, which is needed when the answer arrives. With many keys, it is unlikely to be in
        // the CPU cache.
        margay_machine::shared::prefetch(&self.versions[number as usize]);
        self.clients[client].1.push_back(stamp);
        self.on_issued(client);
        Some(())
    }

    /// Issues a read for a client. Returns `None` if the phase has no key left for the client. The caller's
    /// `question.operation` is ignored. Outside `Phase::Load`, the read is always linearizable.
    pub(crate) fn read(
        &mut self,
        client: usize,
        (protocol, mut question): (&mut Protocol, Question),
    ) -> Option<(QueryKey, KeyRead)> {
        let number = self.next_key(client)?;
        if self.phase != Phase::Load {
            question.level = QueryLevel::Linearizable;
        }
        let is_linearizable = question.level >= QueryLevel::BoundedLinearizable;
        let read = KeyRead {
            key: number,
            min_version: self.versions[number as usize].newest() * u64::from(is_linearizable),
        };
        let key = self.names.of(number);
        let query = if self.is_kv {
            question.operation = <kv::Range<'_> as Query<Kv>>::OPERATION;
            protocol.ask(question, |out| {
                kv::Range::new(kv::Keys::One(key)).encode(out)
            })
        } else {
            question.operation = <map::Get<'_> as Query<Map>>::OPERATION;
            protocol.ask(question, |out| map::Get { key }.encode(out))
        };
        self.on_issued(client);
        Some((query, read))
    }

    /// Handles the outcome of a client's oldest put in flight. Returns whether the put succeeded.
    pub(crate) fn on_put(
        &mut self,
        client: usize,
        outcome: Outcome<'_>,
    ) -> Result<bool, KeyViolation> {
        let stamp = self.clients[client].1.pop_front();
        let stamp = stamp.expect("a command completes after it was issued");
        let put_result = match outcome {
            Outcome::Done(output) if self.is_kv => {
                decode::<Result<kv::Committed, kv::Refused>>(output)
                    .map(|it| it.ok().map(|it| PutResult::Kv(it.revision)))
            }
            Outcome::Done(output) => decode::<Result<map::Written, map::Full>>(output)
                .map(|it| it.ok().map(|it| PutResult::Map(it.version, it.replaced))),
            Outcome::Refused(_) | Outcome::NoOutput(_) | Outcome::Unknown => Ok(None),
        };
        if let Ok(Some(put_result)) = put_result {
            self.versions[key_of(stamp) as usize].on_put(stamp, put_result);
        }
        self.count(key_of(stamp), put_result.map(|it| it.is_some()))
    }

    /// Checks the outcome of a read. Returns whether the read succeeded.
    pub(crate) fn on_read(
        &mut self,
        read: KeyRead,
        outcome: Outcome<'_>,
    ) -> Result<bool, KeyViolation> {
        let checked = match outcome {
            Outcome::Done(output) => self.check_read(read, output).map(|()| true),
            Outcome::Refused(_) | Outcome::NoOutput(_) | Outcome::Unknown => Ok(false),
        };
        self.count(read.key, checked)
    }

    /// Counts the `result` of an operation as a success or a failure, and adds the key's name to a violation.
    fn count(
        &mut self,
        key: u32,
        result: Result<bool, &'static str>,
    ) -> Result<bool, KeyViolation> {
        match result {
            Ok(true) => self.counts.0 += 1,
            Ok(false) | Err(_) => self.counts.1 += 1,
        }
        result.map_err(|rule| {
            let key = self.names.of(key);
            (rule, key.escape_ascii().to_string())
        })
    }

    fn check_read(&mut self, read: KeyRead, output: &[u8]) -> Result<(), &'static str> {
        let (version, puts, value) = if self.is_kv {
            let page = decode::<Result<kv::Page<'_>, kv::Refused>>(output)?;
            let pair = page.map_err(|_| BAD_OUTPUT)?.pairs.first().copied();
            pair.map(|it| (it.position.revision, Some(it.version), it.value))
        } else {
            decode::<Option<map::Found<'_>>>(output)?.map(|it| (it.version, None, it.value))
        }
        .unwrap_or_default();
        let stamp = value.first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        let versions = &mut self.versions[read.key as usize];
        // Check the value only if it is at least as new as the newest acknowledged put. An older value may date from an
        // earlier run, because a read at a weak consistency level can be stale.
        if version >= versions.newest() {
            self.scratch.clear();
            self.values.write_payload(0, stamp, &mut self.scratch);
            if key_of(stamp) != read.key || value != self.scratch {
                return Err(
                    "a key has a value that this run never put; does another program, or the same --part, write it?",
                );
            }
        }
        let found = ReadResult {
            version,
            stamp,
            puts,
        };
        match self.phase {
            Phase::Verify => return versions.on_end(found),
            Phase::Count => versions.on_begin(found),
            Phase::Fill | Phase::Load => {}
        }
        versions.on_read(read.min_version, found)
    }
}

#[expect(clippy::cast_possible_truncation, reason = "it is the lower half")]
const fn key_of(stamp: u64) -> u32 {
    stamp as u32
}

fn decode<'a, T: Decode<'a>>(output: &'a [u8]) -> Result<T, &'static str> {
    T::decode(output).map_err(|_| BAD_OUTPUT)
}
