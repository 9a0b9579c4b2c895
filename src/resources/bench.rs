//! The state machine for the load generator. For each client session, it keeps a command count and a hash chain: each
//! command is hashed together with the previous hash. It also counts the commands of all sessions together.
//!
//! The generator computes the same hash chain from the commands that it has sent. The output of a session's `n`th
//! command must have the count `n`, and the hash that the generator computed for it. The generator therefore notices at
//! once if a command was lost, duplicated or reordered.
//!
//! The machine has one command and two queries:
//!
//! ```text
//!  operation                       input                 output (u64 each)
//!  Append                          sequence u64, filler  count, hash, total
//!  Mine (query for "my" session)   (nothing)             count, hash
//!  Total (query)                   (nothing)             total
//! ```
//!
//! All encodings have a fixed layout, so that the machine costs almost no time. The state of a session is dropped when
//! the session ends.

#[cfg(feature = "json")]
mod forms;

use alloc::vec::Vec;
use margay_machine::{
    Answer, Apply, Commit, Context, Decode, DecodeError, Encode, Machine, Never, Residual,
    SessionChange, SessionId, SessionMap, View, fixed_layout, operations,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Size of the sequence number at the start of a payload. The generator assigns it.
pub const SEQUENCE_BYTES: usize = 8;

/// Counts one command, and adds it to the session's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Append<'a> {
    /// The generator's sequence number (u64), followed by filler bytes up to the command size that is being tested.
    pub payload: &'a [u8],
}

impl Encode for Append<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.payload);
    }
}

impl<'a> Decode<'a> for Append<'a> {
    fn decode(payload: &'a [u8]) -> Result<Self, DecodeError> {
        if payload.len() < SEQUENCE_BYTES {
            Err(DecodeError)
        } else {
            Ok(Self { payload })
        }
    }
}

/// Returns the next value of a session's hash chain. It hashes the whole `payload` (the sequence number and the
/// filler), with the previous value `hash` as the seed.
#[must_use]
pub fn next_hash(hash: u64, payload: &[u8]) -> u64 {
    xxh3_64_with_seed(payload, hash)
}

/// Defines a struct of `u64` fields whose encoding is its layout in memory.
macro_rules! layout {
    ($(#[$documentation:meta])* $name:ident { $($(#[$about:meta])* $field:ident),* }) => {
        $(#[$documentation])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable,
            KnownLayout, Unaligned,
        )]
        #[repr(C)]
        pub struct $name {
            $($(#[$about])* pub $field: U64,)*
        }

        fixed_layout! { $name }
    };
}

layout! {
    /// The output of an `Append`.
    Appended {
        /// The number of this session's commands so far, or 0 if the command has no session.
        count,
        /// The value of the session's hash chain, or 0 if the command has no session.
        hash,
        /// The number of commands of all sessions so far.
        total
    }
}

layout! {
    /// The count and the hash of one session.
    Tally {
        /// The number of the session's commands.
        count,
        /// The value of the hash chain over the session's commands.
        hash
    }
}

layout! {
    /// The answer to a `Total` query.
    GrandTotal {
        /// The number of commands of all sessions since the group was created.
        total
    }
}

layout! {
    /// Asks for the command count and the hash of the session that sends the query.
    Mine {}
}

layout! {
    /// Asks for the number of commands of all sessions.
    Total {}
}

/// The state machine for the load generator.
#[derive(Debug, Default)]
pub struct Bench {
    total: u64,
    sessions: SessionMap<Tally>,
}

operations! { Bench {
    described by crate::json;
    command 1 Append<'_>;
    query 1 Mine;
    query 2 Total;
    residual
} }

impl Machine for Bench {
    type Options = ();
    type Event = Never;
    const NAME: Option<&'static str> = Some("bench");

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_session(&mut self, session: SessionId, change: SessionChange, _: &mut Context<Self>) {
        match change {
            SessionChange::Opened => self.sessions.push(session, Tally::default()),
            SessionChange::Closed | SessionChange::Expired => {
                let removed = self.sessions.remove(session);
                assert!(
                    removed.is_some(),
                    "session {session} ends without having begun"
                );
            }
        }
    }
}

impl Apply<Append<'_>> for Bench {
    type Output = Appended;
    const OUTPUT_BYTES_MAX: usize = size_of::<Appended>();

    fn apply(&mut self, commit: Commit<Append<'_>>, _: &mut Context<Self>) -> Appended {
        self.total += 1;
        let tally = commit
            .session
            .and_then(|session| self.sessions.get_mut(session));
        let Some(tally) = tally else {
            return Appended {
                total: self.total.into(),
                ..Appended::default()
            };
        };
        tally.count += 1;
        tally.hash = next_hash(tally.hash.get(), commit.command.payload).into();
        Appended {
            count: tally.count,
            hash: tally.hash,
            total: self.total.into(),
        }
    }
}

impl Answer<Mine> for Bench {
    type Output<'a> = Tally;

    fn answer(&self, _: Mine, view: &View) -> Tally {
        let tally = view.session.and_then(|session| self.sessions.get(session));
        tally.copied().unwrap_or_default()
    }
}

impl Answer<Total> for Bench {
    type Output<'a> = GrandTotal;

    fn answer(&self, _: Total, _: &View) -> GrandTotal {
        GrandTotal {
            total: self.total.into(),
        }
    }
}

/// A copy of the state of a `Bench`, for a checkpoint. It is encoded as the total (u64), followed by the id, count and
/// hash (u64 each) of every session, in ascending order of the ids.
#[derive(Debug)]
pub struct FrozenBench {
    total: u64,
    sessions: SessionMap<Tally>,
}

impl Encode for FrozenBench {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.total.to_le_bytes());
        for (session, tally) in self.sessions.iter() {
            out.extend_from_slice(&session.number().to_le_bytes());
            tally.encode(out);
        }
    }
}

impl Decode<'_> for FrozenBench {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (total, rest) = U64::ref_from_prefix(bytes).map_err(|_| DecodeError)?;
        let rows = <[[U64; 3]]>::ref_from_bytes(rest).map_err(|_| DecodeError)?;
        let mut sessions = SessionMap::new();
        for [session, count, hash] in rows {
            let session = SessionId::new(session.get());
            if sessions.last() >= Some(session) {
                return Err(DecodeError);
            }
            sessions.push(
                session,
                Tally {
                    count: *count,
                    hash: *hash,
                },
            );
        }
        Ok(Self {
            total: total.get(),
            sessions,
        })
    }
}

impl Residual for Bench {
    type Frozen = FrozenBench;

    fn freeze(&self) -> FrozenBench {
        FrozenBench {
            total: self.total,
            sessions: self.sessions.clone(),
        }
    }

    fn restore((): (), frozen: FrozenBench) -> Self {
        Self {
            total: frozen.total,
            sessions: frozen.sessions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_machine::testing::{self, Drawn, Host, Random, Workload};

    impl Workload for Bench {
        fn draw(random: &mut Random) -> Drawn<Self> {
            Drawn::command(&Append {
                payload: &random.next_number().to_le_bytes(),
            })
        }
    }

    #[test]
    fn outputs_match_the_count_and_hash_of_the_sent_commands() {
        let mut host = Host::<Bench>::new();
        let (one, other) = (host.open(), host.open());
        let mut hash = 0;
        for sequence in 1..=5_u64 {
            let payload = [sequence.to_le_bytes(), [7; 8]].concat();
            hash = next_hash(hash, &payload);
            let appended = host.call(one, &Append { payload: &payload });
            host.call(other, &Append { payload: &payload });
            let expected = Appended {
                count: sequence.into(),
                hash: hash.into(),
                total: (2 * sequence - 1).into(),
            };
            assert_eq!(appended, expected);
        }
        let tally = host.query(one, &Mine {}, |tally| tally);
        assert_eq!((tally.count.get(), tally.hash.get()), (5, hash));
        assert_eq!(host.query(one, &Total {}, |answer| answer.total.get()), 10);
    }

    #[test]
    fn closing_a_session_drops_its_tally_but_not_the_total() {
        let mut host = Host::<Bench>::new();
        let session = host.open();
        host.call(session, &Append { payload: &[0; 8] });
        host.close(session);
        assert_eq!(
            host.query(session, &Mine {}, |tally| tally),
            Tally::default()
        );
        assert_eq!(
            host.query(session, &Total {}, |answer| answer.total.get()),
            1
        );
    }

    #[test]
    fn passes_the_standard_machine_checks() {
        testing::check::<Bench>(testing::seeds(100));
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics() {
        testing::check_decoding::<Bench>(testing::seeds(2_000));
    }
}
