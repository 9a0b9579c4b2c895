//! Fetches the changes that a watch of a `map` has missed since a given version. A *version* is the number of a change,
//! and grows with the log index.
//!
//! A map keeps no old values, so the result consists of the deletions and the latest value of each changed key.

use super::group_access::GroupAccess;
use super::options::WatchOptions;
use super::update::Update;
use crate::error::ClientError;
use margay_resources::map::{ChangedAfter, DeletedAfter, DeletionsAfter, Get, Listed, Reach};
use std::collections::BTreeMap;

/// The changes to the watched keys after the version `since`.
#[derive(Debug)]
pub(super) struct MissedChanges {
    since: u64,
    /// The changes by version. Versions are unique, because a log entry changes at most one key.
    updates: BTreeMap<u64, Update>,
    read_index: u64,
}

impl MissedChanges {
    /// Fetches the changes after the version `since`. Returns `None` if the map no longer remembers deletions that the
    /// watch needs.
    pub(super) async fn fetch<A: GroupAccess>(
        session: &A::Session,
        options: &WatchOptions,
        since: u64,
    ) -> Result<Option<Self>, ClientError> {
        let mut missed = Self {
            since,
            updates: BTreeMap::new(),
            read_index: 0,
        };
        // The first entry of a log is never a command. So up to version 1, the program has no keys yet, and needs no
        // deletions.
        let has_all_deletions = since <= 1 || missed.add_deletions::<A>(session, options).await?;
        match options.keys().reach {
            // If the single watched key has a value, forgotten deletions do not matter: that value replaces whatever
            // the program had.
            Reach::Key => {
                let has_value = missed.add_single_key::<A>(session, options).await?;
                Ok((has_all_deletions || has_value).then_some(missed))
            }
            Reach::Prefix if has_all_deletions => {
                missed.add_prefix::<A>(session, options).await?;
                Ok(Some(missed))
            }
            Reach::Prefix => Ok(None),
        }
    }

    /// Returns the log index of the newest state from which values were read. The result may lack a change before this
    /// index, if a later change has overwritten it.
    pub(super) const fn read_index(&self) -> u64 {
        self.read_index
    }

    /// Returns the changes whose versions are less than `end`, oldest first.
    pub(super) fn before(self, end: u64) -> impl Iterator<Item = (u64, Update)> {
        self.updates
            .into_iter()
            .take_while(move |(version, _)| *version < end)
    }

    /// Adds the deletions after `since`. Returns `false` if the map no longer remembers all of them.
    async fn add_deletions<A: GroupAccess>(
        &mut self,
        session: &A::Session,
        options: &WatchOptions,
    ) -> Result<bool, ClientError> {
        let (keys, version) = (options.keys(), self.since);
        let query = DeletedAfter { keys, version };
        let answer = A::ask(session, &DeletionsAfter(query), options.level).await?;
        let deletions = answer.value()?;
        for deletion in deletions.iter().flatten() {
            let (key, version) = (deletion.key.to_vec(), deletion.version);
            let update = match deletion.is_cut {
                true => Update::DeletedLongKey {
                    beginning: key,
                    version,
                },
                false => Update::Deleted { key, version },
            };
            self.updates.insert(version, update);
        }
        Ok(deletions.is_some())
    }

    /// Adds the value of the single watched key, if it has changed after `since`. Returns whether the key has a value.
    async fn add_single_key<A: GroupAccess>(
        &mut self,
        session: &A::Session,
        options: &WatchOptions,
    ) -> Result<bool, ClientError> {
        let key = options.keys().key;
        let answer = A::ask(session, &Get { key }, options.level).await?;
        self.read_index = answer.index().number();
        let found = answer.value()?;
        found.inspect(|found| self.add(key, found.version, found.value));
        Ok(found.is_some())
    }

    /// Adds the values under the watched prefix that have changed after `since`, one page at a time.
    async fn add_prefix<A: GroupAccess>(
        &mut self,
        session: &A::Session,
        options: &WatchOptions,
    ) -> Result<(), ClientError> {
        let (prefix, version) = (options.keys().key, self.since);
        let mut next_after: Option<Vec<u8>> = None;
        loop {
            let cursor = next_after.take();
            let after = cursor.as_deref();
            let answer = A::ask(
                session,
                &ChangedAfter {
                    prefix,
                    after,
                    version,
                },
                options.level,
            )
            .await?;
            let page = answer.value()?;
            self.add_page(&page.entries, answer.index().number());
            next_after = page.next_after().map(<[u8]>::to_vec);
            if next_after.is_none() {
                return Ok(());
            }
        }
    }

    fn add_page(&mut self, entries: &[Listed<'_>], read_index: u64) {
        self.read_index = self.read_index.max(read_index);
        for entry in entries {
            self.add(entry.key, entry.version, entry.value);
        }
    }

    /// Adds a value, unless it has not changed after `since`.
    fn add(&mut self, key: &[u8], version: u64, value: &[u8]) {
        if version > self.since {
            let (key, value) = (key.to_vec(), value.to_vec());
            self.updates.insert(
                version,
                Update::Put {
                    key,
                    version,
                    value,
                },
            );
        }
    }
}
