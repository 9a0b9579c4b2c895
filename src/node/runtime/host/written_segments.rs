//! The segments to which the logs of this process write. Shards mark them, and the watch of the directory looks for
//! their names.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

static MARKS: Mutex<Vec<Weak<Path>>> = Mutex::new(Vec::new());

fn marks() -> MutexGuard<'static, Vec<Weak<Path>>> {
    MARKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Marks a segment as written, until it is dropped.
pub(crate) struct WrittenSegment(Arc<Path>);

impl WrittenSegment {
    pub(crate) fn new(path: &Path) -> Self {
        let path = Arc::from(path);
        let mut marks = marks();
        marks.retain(|it| it.strong_count() > 0);
        marks.push(Arc::downgrade(&path));
        Self(path)
    }

    pub(crate) fn is(&self, path: &Path) -> bool {
        self.0.as_os_str() == path.as_os_str()
    }

    /// A segment in the folder `log` that is written, although it `is_gone`.
    pub(super) fn missing_in(log: &Path, is_gone: impl Fn(&Path) -> bool) -> Option<PathBuf> {
        // The disk may be slow, and no shard must wait for it behind the lock.
        let marks = marks().clone();
        marks.iter().find_map(|mark| {
            let path = mark.upgrade()?.to_path_buf();
            // The log may have left the segment, and removed it, in the meantime.
            (path.starts_with(log) && is_gone(&path) && mark.strong_count() > 0).then_some(path)
        })
    }
}
