//! Follows the changes of some keys in one group, through lost events, lost sessions and outages.
//!
//! ```text
//!   open a session ──> watch ──> catch up from the last version ──> events ── lost, or the session ends ──┐
//!         ^───────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```

use super::store::Store;
use crate::codes::{Code, Exit, Failure};
use margay_client::blocking::Events;
use margay_client::operator::PAUSE;
use margay_client::typed::Session;
use margay_client::{ClientError, EventError, SubmitError};
use margay_resources::map::{Change, DeletedAfter, Get, List, Map, Reach, Watch};
use margay_types::GroupId;
use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

/// After this time without a change, a follower asks for the present version. The map forgets old deletions, so it
/// could not resume from a version of long ago.
const QUIET: Duration = Duration::from_secs(10);

/// Versions and values that were read before their events came, by key.
type Ahead = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

/// What a follower reports.
pub(super) enum Report {
    /// All changes after this version will be reported.
    Watching(u64),
    Changed(Change),
    /// It goes on as soon as it can.
    Interrupted(String),
    Failed(Failure),
}

/// The watch of one group.
pub(super) struct Follower {
    pub(super) store: Store,
    pub(super) group: GroupId,
    pub(super) key: Vec<u8>,
    pub(super) reach: Reach,
    /// The changes up to this version are reported, or not wanted. `None` stands for now.
    pub(super) known: Option<u64>,
    /// How often the group had been recovered when the watch began.
    pub(super) recoveries: Option<u32>,
    pub(super) reports: SyncSender<Report>,
}

impl Follower {
    /// Runs until something fails that waiting does not mend. Only a watch that has begun waits for the cluster.
    pub(super) fn run(mut self) {
        let mut has_begun = false;
        loop {
            let why = match self.follow(&mut has_begun) {
                Ok(why) => why,
                Err(failure) if has_begun && failure.exit() != Exit::Refused => failure.summary(),
                Err(failure) => return self.report(Report::Failed(failure)),
            };
            self.report(Report::Interrupted(why));
            std::thread::sleep(PAUSE);
        }
    }

    /// Follows in one session. Returns why that has ended.
    fn follow(&mut self, has_begun: &mut bool) -> Result<String, Failure> {
        self.store.renew();
        let mut client = self.store.client();
        let session = Session::<Map>::open_in(&mut client, self.group);
        let session = session.map_err(|error| self.store.failure(self.group, error))?;
        let ended = self.watch(&session).and_then(|events| {
            *has_begun = true;
            self.pass_on(&session, events)
        });
        // A session that is not closed ends by its timeout.
        let _ = session.close(&mut client);
        ended
    }

    /// Waiting mends the loss of a session, so that is no refusal.
    fn failure(&self, error: ClientError) -> Failure {
        let has_ended = matches!(&error, ClientError::Refused(why) if why.ends_session());
        if has_ended || error == ClientError::Submit(SubmitError::NotOpen) {
            return Failure::new(Code::OutcomeUnknown).with("reason", error);
        }
        self.store.failure(self.group, error)
    }

    /// Sets the watch, perhaps again. Returns the present version: all events before it have arrived.
    fn set_watch(&mut self, session: &Session<Map>) -> Result<u64, Failure> {
        self.store.renew();
        let (key, reach) = (&self.key, self.reach);
        let watched = session.call(&mut self.store.client(), &Watch { key, reach });
        let watched = watched.map_err(|error| self.failure(error))?;
        watched.map_err(|why| Failure::new(Code::Refused).with("reason", why))
    }

    /// A recovery may take back changes that were reported, and give their versions to others.
    fn demand_same_history(&mut self, session: &Session<Map>) -> Result<(), Failure> {
        let told = self.store.client().recoveries(session.key());
        let told = told.and_then(|it| it.ok_or(ClientError::Submit(SubmitError::NotOpen)));
        let recoveries = told.map_err(|error| self.failure(error))?;
        if *self.recoveries.get_or_insert(recoveries) == recoveries {
            return Ok(());
        }
        Err(Failure::new(Code::Refused)
            .with("group", self.group)
            .with(
                "reason",
                "the group was recovered, and may have lost changes that were printed",
            )
            .remedy("begin again with all present values: --after 0"))
    }

    fn watch(&mut self, session: &Session<Map>) -> Result<Events<Change>, Failure> {
        let events = session.events(&self.store.client());
        let events = events.map_err(|error| self.failure(error))?;
        self.demand_same_history(session)?;
        let now = self.set_watch(session)?;
        let known = *self.known.get_or_insert(now);
        if known > now {
            let reason = format!("version {known} lies ahead: the newest is {now}");
            return Err(Failure::new(Code::Refused).with("reason", reason));
        }
        let missed = if known < now {
            self.missed(known)?
        } else {
            Vec::new()
        };
        self.report(Report::Watching(known));
        for change in missed.into_iter().filter(|change| change.version() < now) {
            self.report(Report::Changed(change));
        }
        self.known = Some(now);
        Ok(events)
    }

    fn pass_on(
        &mut self,
        session: &Session<Map>,
        mut events: Events<Change>,
    ) -> Result<String, Failure> {
        let (mut ahead, mut reached) = (Ahead::new(), None);
        loop {
            match events.next_within(reached.map_or(QUIET, |_| Duration::ZERO)) {
                Ok(Change::Untold { .. }) => {
                    return Ok("a key is too large for an event".to_owned());
                }
                Ok(change) => self.on_change(change, &mut ahead)?,
                Err(EventError::TimedOut) if reached.is_some() => {
                    self.known = self.known.max(reached.take())
                }
                Err(EventError::TimedOut) => reached = Some(self.set_watch(session)?),
                Err(error) => return Ok(error.to_string()),
            }
        }
    }

    fn on_change(&mut self, mut change: Change, ahead: &mut Ahead) -> Result<(), Failure> {
        if let Change::Put {
            key,
            version,
            value,
        } = &mut change
        {
            let mut read = ahead.remove(key);
            if value.is_none() && read.is_none() {
                self.store.renew();
                read = self.store.ask(self.group, &Get { key }, |found| {
                    found.map(|it| (it.version, it.value.to_vec()))
                })?;
            }
            match read {
                Some((of, bytes)) if of == *version => *value = Some(bytes),
                later => ahead.extend(later.map(|it| (key.clone(), it))),
            }
        }
        self.known = Some(change.version());
        // A large value may be gone already. Then its key has a later event.
        if !matches!(change, Change::Put { value: None, .. }) {
            self.report(Report::Changed(change));
        }
        Ok(())
    }

    /// The deletions after a version, and the present values that were written after it, oldest first.
    fn missed(&mut self, known: u64) -> Result<Vec<Change>, Failure> {
        // Whoever knows nothing needs no deletions.
        let mut changes = if known == 0 {
            Vec::new()
        } else {
            self.deleted_after(known)?
        };
        let mut after: Option<Vec<u8>> = None;
        loop {
            let keys_max = if self.reach == Reach::Key {
                1
            } else {
                u32::MAX
            };
            let list = List {
                prefix: &self.key,
                after: after.as_deref(),
                keys_max,
                value_bytes_max: u32::MAX,
            };
            self.store.renew();
            after = self.store.ask(self.group, &list, |page| {
                let new = page
                    .entries
                    .iter()
                    .filter(|it| it.version > known && self.reach.covers(&self.key, it.key));
                changes.extend(new.map(|it| Change::Put {
                    key: it.key.to_vec(),
                    version: it.version,
                    value: Some(it.value.to_vec()),
                }));
                page.entries
                    .last()
                    .filter(|_| page.has_more)
                    .map(|it| it.key.to_vec())
            })?;
            if after.is_none() || self.reach == Reach::Key {
                changes.sort_by_key(Change::version);
                return Ok(changes);
            }
        }
    }

    fn deleted_after(&mut self, version: u64) -> Result<Vec<Change>, Failure> {
        let keys = Watch {
            key: &self.key,
            reach: self.reach,
        };
        let deleted = self
            .store
            .ask(self.group, &DeletedAfter { keys, version }, |deleted| {
                Some(
                    deleted?
                        .into_iter()
                        .map(|(version, key)| Change::Deleted {
                            key: key.to_vec(),
                            version,
                        })
                        .collect(),
                )
            })?;
        deleted.ok_or_else(|| {
            Failure::new(Code::Refused)
                .with(
                    "reason",
                    format!("the map has forgotten what was deleted after version {version}"),
                )
                .remedy("begin again with all present values: --after 0")
        })
    }

    fn report(&self, report: Report) {
        // If nobody listens any more, the process is ending.
        let _ = self.reports.send(report);
    }
}
