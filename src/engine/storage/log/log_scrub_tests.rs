//! Tests of reading a segment again while its log runs.

use super::*;
use crate::storage::log::tests::checkpoints::fill;
use crate::storage::recovery::is_intact;

#[test]
fn scrubbing_waits_for_the_allowance() {
    let disks = [TestDisk::new(), TestDisk::with_background_cap(1 << 20)];
    let [unlimited, capped] = disks.map(|disk| {
        let options = LogOptions {
            segment_bytes: 1 << 20,
            ..options()
        };
        let mut log = with_groups(&disk, options);
        fill(&mut log, &disk, GROUP, 1);
        rest(&mut log, &disk);
        let before = disk.total_paused.get();
        let wanted = log.next_to_scrub(0).unwrap();
        assert_eq!(run(is_intact(&disk, &wanted)), Some(true));
        disk.total_paused.get() - before
    });
    assert!(
        unlimited.is_zero() && capped.as_millis() > 200,
        "{capped:?}"
    );
}
