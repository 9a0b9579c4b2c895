//! Generates the payloads of commands, and the mix of reads and writes, from a seed. Queue items and the values of keys
//! are generated like payloads.
//!
//! A payload is the command's sequence number (8 bytes), followed by *filler*. By default, the filler is a slice of a
//! pool of random bytes. Its offset in the pool is a hash of the client and the sequence number.
//!
//! Copying a slice is cheap, but the slices overlap. A backup of many payloads therefore compresses far better than
//! real data, which hides the cost of compression. With `--incompressible`, each filler is instead computed from the
//! seed, the client and the sequence number.
//!
//! In both cases, the load generator need not store a payload to check the response. It regenerates the payload when
//! the response arrives.

use margay_client::input::size;
use margay_resources::bench::SEQUENCE_BYTES;

/// The largest payload. A command consists of a header of 24 bytes and a payload, and may have 1 MiB in total.
const PAYLOAD_BYTES_MAX: u32 = (1 << 20) - 24;

/// The number of offsets in the pool at which a filler can start. Must be a power of two.
const POOL_OFFSETS: u64 = 1 << 16;

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A command, which changes the state.
    Write,
    /// A query, which leaves the state unchanged.
    Read,
}

/// Creates the payloads, and draws the mix of operations.
#[derive(Debug)]
pub(crate) struct Workload {
    pool: Vec<u8>,
    filler_bytes: usize,
    seed: u64,
    /// Whether fillers are computed from `seed` instead of copied from `pool`.
    is_incompressible: bool,
    /// An operation is a read if a random 32-bit number is below this threshold.
    read_threshold: u64,
    /// The counter that `draw` hashes to get a random number.
    draw_counter: u64,
}

impl Workload {
    /// Creates a workload whose payloads have `size` bytes. `reads` is the fraction of reads, from 0 to 1.
    pub(crate) fn new(size: u32, reads: f64, seed: u64) -> Self {
        let size = usize::try_from(size).expect("a payload is in memory");
        let filler_bytes = size
            .checked_sub(SEQUENCE_BYTES)
            .expect("the options leave room for the sequence number");
        let pool_bytes = usize::try_from(POOL_OFFSETS).expect("the pool is small") + filler_bytes;
        let pool = (0..pool_bytes.div_ceil(8) as u64)
            .flat_map(|number| mix(seed ^ mix(number)).to_le_bytes())
            .collect();
        Self {
            pool,
            filler_bytes,
            seed,
            is_incompressible: false,
            read_threshold: scale_to_2_pow_32(reads),
            draw_counter: seed,
        }
    }

    /// Sets whether each payload gets a filler of its own (`--incompressible`) instead of a slice of the pool.
    pub(crate) fn with_incompressible(mut self, is_incompressible: bool) -> Self {
        self.is_incompressible = is_incompressible;
        self
    }

    /// Draws the kind of the next operation.
    pub(crate) fn draw(&mut self) -> Kind {
        if self.read_threshold == 0 {
            return Kind::Write;
        }
        self.draw_counter = self.draw_counter.wrapping_add(1);
        if mix(self.draw_counter) >> 32 < self.read_threshold {
            Kind::Read
        } else {
            Kind::Write
        }
    }

    /// Appends to `out` the payload that is identified by `client` and `sequence`.
    ///
    /// `sequence` is usually the command's sequence number. A load on queues passes the number of an item instead, and
    /// a load on keys passes the id of a write.
    pub(crate) fn write_payload(&self, client: usize, sequence: u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&sequence.to_le_bytes());
        if self.is_incompressible {
            self.write_incompressible_filler(client, sequence, out);
            return;
        }
        let offset = mix(((client as u64) << 40) ^ sequence) & (POOL_OFFSETS - 1);
        let offset = usize::try_from(offset).expect("the pool is small");
        out.extend_from_slice(&self.pool[offset..offset + self.filler_bytes]);
    }

    /// Appends a filler whose 8-byte words are the hashes of consecutive counter values. The last word is truncated if
    /// the size requires it.
    ///
    /// The counter starts at a hash of the seed, the client and the sequence number. Two fillers share a word only if
    /// their counter ranges overlap, which is very unlikely among 2^64 values. The client and the sequence number are
    /// hashed one after the other, because the id of a write uses all 64 bits of `sequence`.
    fn write_incompressible_filler(&self, client: usize, sequence: u64, out: &mut Vec<u8>) {
        let mut counter = mix(mix(self.seed ^ mix(client as u64)) ^ sequence);
        let start = out.len();
        out.resize(start + self.filler_bytes, 0);
        let (words, tail) = out[start..].as_chunks_mut::<8>();
        for word in words {
            *word = mix(counter).to_le_bytes();
            counter = counter.wrapping_add(1);
        }
        let tail_bytes = tail.len();
        tail.copy_from_slice(&mix(counter).to_le_bytes()[..tail_bytes]);
    }
}

/// Parses `--size`, which is the size of a command's payload (without the header), a queue item or a value. It must be
/// large enough for the sequence number, and at most `PAYLOAD_BYTES_MAX`.
pub(crate) fn command_size(text: &str) -> Result<u32, String> {
    let range = SEQUENCE_BYTES as u64..=u64::from(PAYLOAD_BYTES_MAX);
    let bytes = Some(size(text)?).filter(|bytes| range.contains(bytes));
    let bytes = bytes.and_then(|bytes| u32::try_from(bytes).ok());
    bytes.ok_or_else(|| format!("a command has {} to {} bytes", range.start(), range.end()))
}

/// Parses a fraction from 0 to 1.
pub(crate) fn share(text: &str) -> Result<f64, String> {
    let share: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    if (0.0..=1.0).contains(&share) {
        Ok(share)
    } else {
        Err("a share is between 0 and 1".to_owned())
    }
}

/// Scales a fraction between 0 and 1 to an integer between 0 and 2^32.
fn scale_to_2_pow_32(share: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share is between 0 and 1, so the product is between 0 and 2^32"
    )]
    let scaled = (share * 4_294_967_296.0) as u64;
    scaled
}

/// Hashes 64 bits with the finalizer of SplitMix64. Different inputs always give different outputs.
pub(crate) const fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn incompressible(size: u32, seed: u64) -> Workload {
        Workload::new(size, 0.0, seed).with_incompressible(true)
    }

    fn payload(workload: &Workload, client: usize, sequence: u64) -> Vec<u8> {
        let mut payload = Vec::new();
        workload.write_payload(client, sequence, &mut payload);
        payload
    }

    #[test]
    fn a_payload_is_reproducible_and_unique() {
        let workload = Workload::new(256, 0.0, 7);
        let first = payload(&workload, 3, 9);
        assert_eq!(first.len(), 256);
        assert_eq!(first[..8], 9_u64.to_le_bytes());
        assert_eq!(first, payload(&workload, 3, 9));
        assert_ne!(first[8..], payload(&workload, 3, 10)[8..]);
        assert_ne!(first[8..], payload(&workload, 4, 9)[8..]);
    }

    #[test]
    fn incompressible_fillers_share_no_word_at_any_offset() {
        let mut seen = BTreeSet::new();
        // The high sequence numbers are like the ids of writes in a load on keys.
        let sequences = (0..20_u64).chain([1 << 32, 1 << 40, 2 << 40, u64::MAX]);
        for seed in 0..3 {
            let workload = incompressible(256, seed);
            for client in 0..4 {
                for sequence in sequences.clone() {
                    for word in payload(&workload, client, sequence)[8..].windows(8) {
                        assert!(seen.insert(word.to_vec()), "{seed} {client} {sequence}");
                    }
                }
            }
        }
    }

    #[test]
    fn an_incompressible_payload_is_reproducible() {
        let first = payload(&incompressible(256, 7), 3, 9);
        assert_eq!(first[..8], 9_u64.to_le_bytes());
        // Neither draws nor the earlier contents of the buffer affect the payload.
        let mut workload = Workload::new(256, 0.5, 7).with_incompressible(true);
        workload.draw();
        let mut buffer = vec![1, 2, 3];
        workload.write_payload(3, 9, &mut buffer);
        assert_eq!(buffer[..3], [1, 2, 3]);
        assert_eq!(buffer[3..], first[..]);
    }

    #[test]
    fn an_incompressible_payload_of_any_size_is_a_prefix_of_a_longer_payload() {
        let longest = payload(&incompressible(1_024, 7), 3, 9);
        for size in (8..=33_u32).chain([255, 1_001]) {
            let shorter = payload(&incompressible(size, 7), 3, 9);
            assert_eq!(shorter[..], longest[..size as usize], "{size}");
        }
    }

    #[test]
    fn the_smallest_payload_is_its_sequence_number() {
        let workload = Workload::new(8, 0.0, 7);
        assert_eq!(payload(&workload, 0, 5), 5_u64.to_le_bytes());
    }

    #[test]
    fn about_half_of_the_filler_bits_are_ones() {
        let workload = Workload::new(1 << 16, 0.0, 1);
        let payload = payload(&workload, 0, 1);
        let ones: u32 = payload.iter().map(|byte| byte.count_ones()).sum();
        let half = 4 << 16;
        assert!(ones.abs_diff(half) < half / 50, "{ones} of {}", 2 * half);
    }

    #[test]
    fn reads_have_the_share_that_was_asked_for() {
        for (share, least, most) in [(0.0, 0, 0), (0.9, 8_800, 9_200), (1.0, 10_000, 10_000)] {
            let mut workload = Workload::new(8, share, 42);
            let reads = (0..10_000)
                .filter(|_| workload.draw() == Kind::Read)
                .count();
            assert!(
                (least..=most).contains(&reads),
                "{reads} of 10,000 for {share}"
            );
        }
    }
}
