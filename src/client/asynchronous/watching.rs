//! Begins the watch of a `map`, for tasks.

use super::keyspace::Keyspace;
use super::session::Session;
use super::watcher::Watcher;
use crate::watch::{Follower, UpdateReceiver, WatchError, WatchOptions};
use core::future::poll_fn;
use margay_resources::map::Map;
use tokio::task::JoinSet;

impl Keyspace<Map> {
    /// Begins a watch, and returns when it is set in all groups that have its keys. In each it has its own session,
    /// and a task. Dropping the future ends both.
    ///
    /// # Errors
    /// See [`WatchError`]. From then on the watch waits through outages.
    pub async fn watch(&self, options: WatchOptions) -> Result<Watcher, WatchError> {
        let groups = options.groups(&self.slots);
        let updates = UpdateReceiver::new(&options, &groups)?;
        let mut followers = JoinSet::new();
        for group in groups {
            let access = Session::<Map>::new(self.client.clone(), group);
            followers.spawn(Follower::new(access, &options, &updates).run());
        }
        poll_fn(|context| updates.poll_begun(context)).await?;
        Ok(Watcher {
            updates,
            _followers: followers,
        })
    }
}
