//! Computes the CRC-32C checksums of network frames and log records.
//!
//! Most of these inputs are short. The `crc32c` crate is tuned for long inputs, which it splits into three parts that
//! it checksums in parallel. For a few hundred bytes, its setup takes more instructions than the checksum itself. So on
//! x86-64 with SSE 4.2, short inputs bypass the crate and use the CPU's CRC instructions directly.

/// Returns the CRC-32C of `bytes`.
///
/// The function is generic so that it can take an array, whose length is known at compile time. For a short array, the
/// compiler then needs no loop.
#[inline]
#[must_use]
pub fn crc32c(bytes: &(impl AsRef<[u8]> + ?Sized)) -> u32 {
    crc32c_append(0, bytes)
}

/// Continues a checksum: given the CRC-32C `before` of some earlier bytes, returns the CRC-32C of those bytes followed
/// by `bytes`.
#[inline]
#[must_use]
pub fn crc32c_append(before: u32, bytes: &(impl AsRef<[u8]> + ?Sized)) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.as_ref().len() < PARALLEL_BYTES_MIN && std::is_x86_feature_detected!("sse4.2") {
        // SAFETY: The CPU supports SSE 4.2, which is the only requirement of `crc32c_sse42`.
        return unsafe { crc32c_sse42(before, bytes) };
    }
    crc32c::crc32c_append(before, bytes.as_ref())
}

/// The smallest input size at which the `crc32c` crate checksums three parts in parallel.
#[cfg(target_arch = "x86_64")]
const PARALLEL_BYTES_MIN: usize = 768;

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn crc32c_sse42(before: u32, bytes: &(impl AsRef<[u8]> + ?Sized)) -> u32 {
    use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u16, _mm_crc32_u32, _mm_crc32_u64};

    let add = |sum: u64, bytes: &[u8]| {
        let words = bytes.as_chunks().0.iter();
        words.fold(sum, |sum, word| {
            _mm_crc32_u64(sum, u64::from_le_bytes(*word))
        })
    };
    // Process whole 64-byte blocks first. Then take 32, 16, 8, 4, 2 and 1 bytes from the rest, each at most once. A
    // loop over the rest would spend more instructions on counting than on the checksum.
    let (blocks, mut rest) = bytes.as_ref().as_chunks::<64>();
    let mut sum64 = blocks
        .iter()
        .fold(u64::from(!before), |sum, block| add(sum, block));
    if let Some((part, remainder)) = rest.split_first_chunk::<32>() {
        (sum64, rest) = (add(sum64, part), remainder);
    }
    if let Some((part, remainder)) = rest.split_first_chunk::<16>() {
        (sum64, rest) = (add(sum64, part), remainder);
    }
    if let Some((part, remainder)) = rest.split_first_chunk::<8>() {
        (sum64, rest) = (add(sum64, part), remainder);
    }
    #[expect(clippy::cast_possible_truncation, reason = "the upper half is zero")]
    let mut sum = sum64 as u32;
    if rest.is_empty() {
        return !sum;
    }
    if let Some((part, remainder)) = rest.split_first_chunk() {
        (sum, rest) = (_mm_crc32_u32(sum, u32::from_le_bytes(*part)), remainder);
    }
    if let Some((part, remainder)) = rest.split_first_chunk() {
        (sum, rest) = (_mm_crc32_u16(sum, u16::from_le_bytes(*part)), remainder);
    }
    !rest.first().map_or(sum, |byte| _mm_crc32_u8(sum, *byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Random;
    use alloc::vec::Vec;

    #[test]
    fn matches_the_crc32c_crate_for_all_lengths_and_alignments() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let mut random = Random::new(1);
        let words = (0..256).map(|_| random.between(0, u32::MAX - 1));
        let bytes: Vec<u8> = words.flat_map(u32::to_le_bytes).collect();
        for start in 0..8 {
            for end in start..bytes.len() {
                let sum = crc32c_append(crc32c(&bytes[..start]), &bytes[start..end]);
                assert_eq!(sum, crc32c::crc32c(&bytes[..end]), "{start}..{end}");
            }
        }
    }
}
