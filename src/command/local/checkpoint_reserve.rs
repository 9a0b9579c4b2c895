//! Decides whether a node's logs reserve disk space for their next checkpoints (snapshots of the groups' states).
//!
//! Without that reserve, deleting data may not free a full disk. With it, the states can fill only about half of the
//! disk, so a node whose states are already larger would refuse writes. By default, a data directory therefore has the
//! reserve only if it has had it since its first start. A marker file records that.

use super::data_directory::RESERVES_CHECKPOINTS_FILE;
use super::marker::Marker;
use std::path::Path;

/// Returns whether the logs in `data` keep the reserve. `setting` is the value of `log.reserve_checkpoints`, which wins
/// unless it is `auto` (`None`). The first start must call this before it creates the logs, to record the answer.
pub(crate) fn decide(data: &Path, setting: Option<bool>, is_first_start: bool) -> bool {
    let marker = Marker::new(data, RESERVES_CHECKPOINTS_FILE);
    if is_first_start && setting != Some(false) {
        marker.write(
            "the logs reserve disk space for checkpoints, unless log.reserve_checkpoints is false",
        );
    }
    setting.unwrap_or_else(|| is_first_start || !marker.is_absent())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_directory_keeps_its_reserve_unless_the_setting_forbids_it() {
        let data = tempfile::tempdir().unwrap();
        assert!(decide(data.path(), None, true));
        assert!(!decide(data.path(), Some(false), false));
        assert!(decide(data.path(), None, false));
    }

    #[test]
    fn a_directory_that_began_without_a_reserve_gets_one_only_by_the_setting() {
        let data = tempfile::tempdir().unwrap();
        assert!(!decide(data.path(), Some(false), true));
        assert!(!decide(data.path(), None, false));
        assert!(decide(data.path(), Some(true), false));
        assert_eq!(data.path().read_dir().unwrap().count(), 0);
    }
}
