//! Tests of reading a segment again while its log runs.

use super::*;
use crate::storage::BackgroundIo;
use crate::storage::log::tests::checkpoints::fill;
use crate::storage::recovery::is_intact;

#[test]
fn scrubbing_shares_the_budget_of_the_node() {
    let [alone, shared] = [None, Some(BackgroundIo::Scrub)].map(|io_kind| {
        let disk = TestDisk::new();
        let options = LogOptions {
            segment_bytes: 1 << 20,
            ..options()
        };
        let mut log = with_groups(&disk, options);
        fill(&mut log, &disk, GROUP, 1);
        rest(&mut log, &disk);
        disk.contended_kind.set(io_kind);
        disk.total_paused.take();
        let wanted = log.next_to_scrub(0).unwrap();
        assert_eq!(run(is_intact(&disk, &wanted)), Some(true));
        disk.total_paused.get()
    });
    assert!(!alone.is_zero() && shared == 32 * alone);
}
