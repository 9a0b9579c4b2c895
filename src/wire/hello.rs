//! Encodes and decodes the *hello*, the handshake that each side of a connection sends before any frame. It contains
//! the identities of the two sides, and the protocol versions that the sender supports.
//!
//! ```text
//!   0       8              10             12     13     14        16        32       48         64
//!   │ magic │ protocol_min │ protocol_max │ kind │ zero │ refusal │ cluster │ sender │ receiver │
//!
//!   64     72           74         76            78     80                84      88           92    96
//!   │ life │ from_shard │ to_shard │ shard_count │ zero │ frame_bytes_max │ moves │ recoveries │ crc │
//! ```
//!
//! `sender` and `receiver` are *incarnations*, the ids of data directories. `boot_id` is a random id of the sender's
//! process, and changes with each restart. The other fields are documented in `Hello` and `Counts`.
//!
//! Zero means *unknown* in `cluster` and `sender`, and *any node* in `receiver`. The checksum covers the 92 bytes
//! before it.
//!
//! The response to a hello has the same layout. If the response has a code in `refusal`, the connection is closed
//! afterwards.
//!
//! This module does not check that the ids in a hello are the expected ones. The receiver must do that itself.
//! [`Hello::common_version`] only compares the protocol versions.

use crate::code::Code;
use crate::error::WireError;
use crate::frame::FRAME_BYTES_MAX;
use crate::layout;
use crate::refusal::Refusal;
use margay_types::{BootId, ClusterId, Incarnation, Rules, ShardId};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The size of an encoded hello in bytes.
pub const HELLO_BYTES: usize = size_of::<Layout>();

/// The first bytes of a hello. The last two of them are the version of the hello's own format.
pub const MAGIC: [u8; 8] = *b"MARGAY\0\x01";

/// The oldest protocol version that this binary supports.
pub const PROTOCOL_MIN: u16 = Rules::FLOOR.number();

/// The newest protocol version that this binary supports.
///
/// Protocol versions use the same numbers as cluster versions (`margay_types::Rules`). A cluster version is the feature
/// level that the nodes have agreed on.
pub const PROTOCOL_MAX: u16 = Rules::NEWEST.number();

const FORMAT_NAME: &str = "hello";

const _: () = assert!(
    HELLO_BYTES == 96,
    "the size of a hello is known before its version"
);

/// The kind of program that opens a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, num_enum::TryFromPrimitive)]
#[repr(u8)]
pub enum HelloKind {
    /// A client, which opens sessions and sends commands and queries.
    Client = 1,
    /// Another node of the cluster.
    Peer = 2,
    /// An operator's command line.
    Admin = 3,
}

impl HelloKind {
    fn from_number(number: u8) -> Result<Self, WireError> {
        Self::try_from(number).map_err(|_| WireError::BadNumber {
            what: "hello kind",
            number: number.into(),
        })
    }
}

/// The handshake of a connection. It identifies the sender, and the node that the sender wants to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The oldest protocol version that the sender supports.
    pub protocol_min: u16,
    /// The newest protocol version that the sender supports.
    pub protocol_max: u16,
    /// The kind of sender. A response repeats the kind of the hello that it answers.
    pub kind: HelloKind,
    /// In a response, the reason why the connection is refused. `None` if it is accepted.
    pub refusal: Option<Code>,
    /// The id of the sender's cluster. It is zero if the sender does not know the id, or has not joined a cluster. A
    /// node also sends zero when it refuses a connection without revealing its identity.
    pub cluster: ClusterId,
    /// The id of the sender's data directory. It is zero for clients and operators.
    pub sender: Incarnation,
    /// The id of the data directory that the receiver must have, or zero to accept any node.
    pub receiver: Incarnation,
    /// A random id of the sender's process (not a duration). It changes with each restart, and is zero for clients and
    /// operators.
    pub boot_id: BootId,
    /// The shard that sends this hello. It is `ShardId::ANY` for clients and operators.
    pub from_shard: ShardId,
    /// The shard that should respond, or `ShardId::ANY`.
    pub to_shard: ShardId,
    /// The sender's number of shards. It is zero for clients and operators.
    pub shard_count: u16,
    /// The size of the largest frame that the sender accepts.
    pub frame_bytes_max: u32,
}

/// The counters in a node's hello. They help to distinguish a node from a process that runs on a copy of its data
/// directory. Clients and operators send zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// How many times the node has moved to a new address, according to its data directory. Only confirmed moves count.
    pub moves: u32,
    /// How many forced recoveries the cluster's metadata group has had, as far as the node knows. In a forced recovery,
    /// an operator lets a Raft group continue without its quorum.
    pub recoveries: u32,
}

impl Counts {
    /// Creates the counters from their values.
    #[must_use]
    pub const fn new(moves: u32, recoveries: u32) -> Self {
        Self { moves, recoveries }
    }
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    magic: [u8; 8],
    protocol_min: U16,
    protocol_max: U16,
    kind: u8,
    zero_after_kind: u8,
    refusal: U16,
    cluster: [u8; 16],
    sender: [u8; 16],
    receiver: [u8; 16],
    boot_id: U64,
    from_shard: U16,
    to_shard: U16,
    shard_count: U16,
    zero_after_count: U16,
    frame_bytes_max: U32,
    moves: U32,
    recoveries: U32,
    crc: U32,
}

impl Layout {
    fn checksum(&self) -> u32 {
        let [covered @ .., _, _, _, _] = self.as_bytes() else {
            unreachable!("a hello has more than 4 bytes")
        };
        crc32c::crc32c(covered)
    }
}

impl Hello {
    /// Creates the hello of a client or an operator, which any node and any shard may answer.
    #[must_use]
    pub const fn of_client(kind: HelloKind, cluster: ClusterId) -> Self {
        Self {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            kind,
            refusal: None,
            cluster,
            sender: Incarnation::ZERO,
            receiver: Incarnation::ZERO,
            boot_id: BootId::new(0),
            from_shard: ShardId::ANY,
            to_shard: ShardId::ANY,
            shard_count: 0,
            frame_bytes_max: FRAME_BYTES_U32,
        }
    }

    /// Encodes this hello.
    #[must_use]
    pub fn encode(&self) -> [u8; HELLO_BYTES] {
        self.encode_counted(Counts::default())
    }

    /// Encodes this hello with a node's `counts`.
    #[must_use]
    pub fn encode_counted(&self, counts: Counts) -> [u8; HELLO_BYTES] {
        let mut layout = Layout {
            magic: MAGIC,
            protocol_min: U16::new(self.protocol_min),
            protocol_max: U16::new(self.protocol_max),
            kind: self.kind as u8,
            zero_after_kind: 0,
            refusal: U16::new(self.refusal.map_or(0, Code::number)),
            cluster: self.cluster.bytes(),
            sender: self.sender.bytes(),
            receiver: self.receiver.bytes(),
            boot_id: U64::new(self.boot_id.number()),
            from_shard: U16::new(self.from_shard.number()),
            to_shard: U16::new(self.to_shard.number()),
            shard_count: U16::new(self.shard_count),
            zero_after_count: U16::ZERO,
            frame_bytes_max: U32::new(self.frame_bytes_max),
            moves: U32::new(counts.moves),
            recoveries: U32::new(counts.recoveries),
            crc: U32::ZERO,
        };
        layout.crc = U32::new(layout.checksum());
        zerocopy::transmute!(layout)
    }

    /// Decodes a hello. An unknown refusal code is decoded as the fallback code for its range of numbers. The
    /// module `code` lists the ranges.
    ///
    /// # Errors
    /// Fails if the bytes have a different format or are damaged, if the kind is unknown, or if the refusal code is in
    /// no range.
    pub fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Self, WireError> {
        let layout: &Layout = layout::view_exact(FORMAT_NAME, bytes)?;
        let (stored, computed) = (layout.crc.get(), layout.checksum());
        // A wrong magic means either another format or damage in transit. It is damage if the stored checksum fits the
        // bytes with the correct magic. That case is reported as a checksum error below.
        let with_our_magic = Layout {
            magic: MAGIC,
            ..*layout
        };
        if layout.magic != MAGIC && with_our_magic.checksum() != stored {
            let [name @ .., high, low] = layout.magic;
            let version = u16::from_be_bytes([high, low]);
            return Err(match MAGIC.starts_with(&name) {
                true => WireError::OtherVersion {
                    what: FORMAT_NAME,
                    version,
                },
                false => WireError::NotThisFormat { what: FORMAT_NAME },
            });
        }
        if stored != computed {
            return Err(WireError::BadChecksum {
                what: FORMAT_NAME,
                stored,
                computed,
            });
        }
        let refusal = match layout.refusal.get() {
            0 => None,
            number => Some(Refusal::nearest_code(number)?),
        };
        Ok(Self {
            protocol_min: layout.protocol_min.get(),
            protocol_max: layout.protocol_max.get(),
            kind: HelloKind::from_number(layout.kind)?,
            refusal,
            cluster: ClusterId::new(layout.cluster),
            sender: Incarnation::new(layout.sender),
            receiver: Incarnation::new(layout.receiver),
            boot_id: BootId::new(layout.boot_id.get()),
            from_shard: ShardId::new(layout.from_shard.get()),
            to_shard: ShardId::new(layout.to_shard.get()),
            shard_count: layout.shard_count.get(),
            frame_bytes_max: layout.frame_bytes_max.get(),
        })
    }

    /// Returns the counters in an encoded hello that [`Self::decode`] accepts. Between nodes, they are normally the
    /// sender's counters. A refusal instead contains either zeros or the counters of the refused hello. A response to a
    /// client or an operator contains zeros.
    #[must_use]
    pub fn counts(bytes: &[u8; HELLO_BYTES]) -> Counts {
        let layout: &Layout = zerocopy::transmute_ref!(bytes);
        Counts::new(layout.moves.get(), layout.recoveries.get())
    }

    /// Returns the newest protocol version that both this binary and the hello's sender support, if there is one.
    #[must_use]
    pub fn common_version(&self) -> Option<u16> {
        let newest = self.protocol_max.min(PROTOCOL_MAX);
        (newest >= self.protocol_min.max(PROTOCOL_MIN)).then_some(newest)
    }

    /// Returns whether an *introduction* should take place before the connection is closed with `refusal`. In an
    /// introduction, two nodes exchange their node tables (their lists of the cluster's nodes). See
    /// [`crate::peer::NodeMessage`].
    ///
    /// `own` is the id of the caller's cluster. The result is `true` if all of these hold:
    ///
    /// * The refusal is `UnknownPeer` or `OtherNode`. These codes suggest that one side has an outdated table.
    /// * This hello comes from the first shard of a node in the cluster `own`, and `own` is not zero.
    /// * The two nodes have a protocol version in common.
    #[must_use]
    pub fn is_introduced(&self, own: ClusterId, refusal: Code) -> bool {
        matches!(refusal, Code::UnknownPeer | Code::OtherNode)
            && self.kind == HelloKind::Peer
            && self.from_shard == ShardId::FIRST
            && self.common_version().is_some()
            && self.cluster == own
            && !own.is_zero()
    }

    /// Builds the response to this hello. `answerer` is the responding side's own hello, and supplies most fields. The
    /// response has the `kind` of `self`, and its `receiver` is the `sender` of `self`. `refusal` is the reason if the
    /// connection is refused.
    #[must_use]
    pub const fn answer(&self, answerer: Self, refusal: Option<Code>) -> Self {
        Self {
            kind: self.kind,
            receiver: self.sender,
            refusal,
            ..answerer
        }
    }
}

/// [`FRAME_BYTES_MAX`] as a `u32`, the type of the hello's field.
#[expect(
    clippy::cast_possible_truncation,
    reason = "frame.rs asserts that it fits"
)]
const FRAME_BYTES_U32: u32 = FRAME_BYTES_MAX as u32;

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;
    use proptest::prelude::*;

    fn hello() -> Hello {
        Hello {
            protocol_min: 1,
            protocol_max: 2,
            kind: HelloKind::Peer,
            refusal: Some(Code::OtherCluster),
            cluster: ClusterId::new([0xc1; 16]),
            sender: Incarnation::new([0x5e; 16]),
            receiver: Incarnation::new([0x4e; 16]),
            boot_id: BootId::new(0x0807_0605_0403_0201),
            from_shard: ShardId::new(3),
            to_shard: ShardId::ANY,
            shard_count: 4,
            frame_bytes_max: 0x0010_1000,
        }
    }

    #[test]
    fn the_layout_is_the_one_drawn_above() {
        let bytes = hello().encode();
        assert_eq!(&bytes[..8], b"MARGAY\0\x01");
        assert_eq!(&bytes[8..16], &[1, 0, 2, 0, 2, 0, 0x91, 0x01]);
        assert_eq!(&bytes[16..32], &[0xc1; 16]);
        assert_eq!(&bytes[32..48], &[0x5e; 16]);
        assert_eq!(&bytes[48..64], &[0x4e; 16]);
        assert_eq!(&bytes[64..72], &[1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(&bytes[72..80], &[3, 0, 0xff, 0xff, 4, 0, 0, 0]);
        assert_eq!(&bytes[80..92], &[0, 0x10, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(Hello::decode(&bytes), Ok(hello()));
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let good = hello().encode();
        for bit in 0..HELLO_BYTES * 8 {
            let mut bytes = good;
            bytes[bit / 8] ^= 1 << (bit % 8);
            let read = Hello::decode(&bytes);
            assert_matches!(
                read,
                Err(WireError::BadChecksum { .. }),
                "bit {bit}: {read:?}"
            );
        }
    }

    #[test]
    fn the_newest_version_in_common_is_taken() {
        let with_versions = |protocol_min, protocol_max| Hello {
            protocol_min,
            protocol_max,
            ..hello()
        };
        assert_eq!(with_versions(1, PROTOCOL_MIN - 1).common_version(), None);
        assert_eq!(
            with_versions(1, PROTOCOL_MIN).common_version(),
            Some(PROTOCOL_MIN)
        );
        assert_eq!(
            with_versions(1, PROTOCOL_MAX + 1).common_version(),
            Some(PROTOCOL_MAX)
        );
        let newer = PROTOCOL_MAX + 1;
        assert_eq!(with_versions(newer, newer).common_version(), None);
    }

    /// A later format may use another checksum, but its magic still identifies it as a Margay hello.
    #[test]
    fn another_hello_version_is_distinguished_from_a_foreign_format() {
        let mut bytes = hello().encode();
        bytes[6..8].copy_from_slice(&[1, 2]);
        bytes[HELLO_BYTES - 1] ^= 1;
        let other = WireError::OtherVersion {
            what: FORMAT_NAME,
            version: 0x0102,
        };
        assert_eq!(Hello::decode(&bytes), Err(other));
        bytes[5] = b'y';
        let foreign_format = WireError::NotThisFormat { what: FORMAT_NAME };
        assert_eq!(Hello::decode(&bytes), Err(foreign_format));
    }

    #[test]
    fn a_response_identifies_the_responder_and_addresses_the_sender() {
        let answerer = Hello {
            sender: Incarnation::new([9; 16]),
            ..hello()
        };
        let answer = hello().answer(answerer, None);
        assert_eq!(answer.receiver, hello().sender);
        assert_eq!(answer.sender, Incarnation::new([9; 16]));
        assert_eq!(answer.refusal, None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in any::<[u8; 32]>()) {
            let mut hello = hello().encode();
            hello[8..40].copy_from_slice(&bytes);
            let _ = Hello::decode(&hello);
        }
    }
}
