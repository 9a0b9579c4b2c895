//! Starts a watch of keys in a `map` keyspace, for the Tokio client.

use super::keyspace::Keyspace;
use super::session::Session;
use super::watcher::Watcher;
use crate::watch::{GroupWatchTask, UpdateReceiver, WatchError, WatchOptions};
use core::future::poll_fn;
use margay_resources::map::Map;
use tokio::task::JoinSet;

impl Keyspace<Map> {
    /// Starts a watch, and returns once it is registered in all groups that hold the watched keys. The watch uses a
    /// separate session and a task for each group. Dropping the future closes the sessions and stops the tasks.
    ///
    /// # Errors
    /// Returns a [`WatchError`] if the watch cannot be started. Once started, the watch survives outages of the
    /// cluster.
    pub async fn watch(&self, options: WatchOptions) -> Result<Watcher, WatchError> {
        let groups = options.groups(&self.slots);
        let updates = UpdateReceiver::new(&options, &groups)?;
        let mut followers = JoinSet::new();
        for group in groups {
            let access = Session::<Map>::new(self.client.clone(), group);
            followers.spawn(GroupWatchTask::new(access, &options, &updates).run());
        }
        poll_fn(|context| updates.poll_registered(context)).await?;
        Ok(Watcher {
            updates,
            _followers: followers,
        })
    }
}
