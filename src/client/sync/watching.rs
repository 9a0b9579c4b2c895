//! Begins the watch of a `map`, for threads.

use super::keyspace::Keyspace;
use super::session::Session;
use super::waits::spawn;
use super::watcher::Watcher;
use crate::calls::answer::wait;
use crate::watch::{Follower, UpdateReceiver, WatchError, WatchOptions};
use core::future::poll_fn;
use margay_resources::map::Map;

impl Keyspace<Map> {
    /// Begins a watch, and returns when it is set in all groups that have its keys. In each it has its own session,
    /// and a thread.
    ///
    /// # Errors
    /// See [`WatchError`]. From then on the watch waits through outages.
    pub fn watch(&self, options: WatchOptions) -> Result<Watcher, WatchError> {
        let groups = options.groups(&self.slots);
        let updates = UpdateReceiver::new(&options, &groups)?;
        for group in groups {
            let access = Session::<Map>::new(self.client.clone(), group);
            let follower = Follower::new(access, &options, &updates);
            // It ends when the feed is dropped, or after the call in which it is then.
            spawn("margay-watch", group, follower.run())?;
        }
        wait(poll_fn(|context| updates.poll_begun(context)))?;
        Ok(Watcher { updates })
    }
}
