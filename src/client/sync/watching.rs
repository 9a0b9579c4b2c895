//! Starts a watch of keys in a `map` keyspace, for the blocking client.

use super::keyspace::Keyspace;
use super::session::Session;
use super::waits::spawn;
use super::watcher::Watcher;
use crate::calls::answer::wait;
use crate::watch::{GroupWatchTask, UpdateReceiver, WatchError, WatchOptions};
use core::future::poll_fn;
use margay_resources::map::Map;

impl Keyspace<Map> {
    /// Starts a watch, and returns once it is registered in all groups that hold the watched keys. For each of these
    /// groups, the watch has its own session and thread. Once started, the watch survives outages of the cluster.
    ///
    /// # Errors
    /// Returns a [`WatchError`] if the watch cannot be started.
    pub fn watch(&self, options: WatchOptions) -> Result<Watcher, WatchError> {
        let groups = options.groups(&self.slots);
        let updates = UpdateReceiver::new(&options, &groups)?;
        for group in groups {
            let access = Session::<Map>::new(self.client.clone(), group);
            let task = GroupWatchTask::new(access, &options, &updates);
            // The thread ends when `updates` is dropped, but first finishes any call in which it is blocked.
            spawn("margay-watch", group, task.run())?;
        }
        wait(poll_fn(|context| updates.poll_registered(context)))?;
        Ok(Watcher { updates })
    }
}
