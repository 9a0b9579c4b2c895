//! Connects the etcd proxy (the *door*) to its *store*, the keyspace that runs the state machine `kv`.
//!
//! The store can lose its leader, or be deleted and restored under the same name. `poll_status` therefore polls the
//! store's status (a `Situation`), and opens new sessions when necessary.
//!
//! The door also tracks which version of `kv` is *in force*, that is, enabled by a finalized upgrade. The store refuses
//! the operations of later versions.

use super::failure::{Code, Failure, NO_SPACE, Result};
use super::limits::{LEADERLESS_TIMEOUT, POOL_DIVISOR, SCANS_MAX};
use super::members::{self, Members};
use super::passwords::Passwords;
use super::protocol::messages::ResponseHeader;
use super::sessions::{self, DoorSessions, Identity, Sessions, StoreSession};
use super::settings::Settings;
use super::threads::Threads;
use super::used_tokens::UsedTokens;
use crate::full_nodes::FullNodes;
use crate::memory_pool::MemoryPool;
use margay_client::clock::now_ns;
use margay_client::{ClientError, Conclusion, QueryLevel, ReadAt, Refusal, Session};
use margay_resources::kv::{Attendance, Attended, Kv, Remaining, Situation};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tokio::time::error::Elapsed;

use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// The pause between two polls of the store's status.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The door's sessions with the store, its cached knowledge of the store, and other state that all calls share.
pub(super) struct Store {
    pub(super) settings: Settings,
    /// The memory for large requests and responses.
    pub(super) pool: MemoryPool,
    /// Limits how many queries for the second or a later page of a range read can run at once.
    pub(super) scan_permits: Semaphore,
    /// The highest store revision that a range read has seen, on any thread. Later reads of the current state must not
    /// return an older revision. Reads without a leader are exempt.
    pub(super) newest_read_revision: AtomicU64,
    /// The *rights epoch* that came with the latest watch events. This is a number that the store increases when a user
    /// may have lost a permission.
    rights_epoch: AtomicU64,
    /// How many times `rights_epoch` has changed. Watch streams compare this count instead of the epoch, because a
    /// recovery of the store can lower the epoch.
    rights_changes: AtomicU64,
    pub(super) threads: Threads,
    sessions: watch::Sender<Arc<DoorSessions>>,
    /// The store's status from the last poll, or `None` if that poll failed. The door then treats the store as having
    /// no leader.
    situation: watch::Sender<Option<Situation>>,
    /// The reason why the door could not reconnect to a usable store. It is cleared when the store responds.
    outage: watch::Sender<Option<String>>,
    /// Whether version 3 of `kv` is known to be in force. From that version on, an operation can name its caller.
    takes_callers: AtomicBool,
    /// Whether users were enabled when the store last reported its status.
    had_users: AtomicBool,
    /// Whether version 4 of `kv` is known to be in force.
    has_version_4: AtomicBool,
    /// The time at which the current batch of renewals was sent, or `u64::MAX` if there is none.
    renewing_since_ns: AtomicU64,
    /// The highest revision that a client may have seen.
    seen_revision: AtomicU64,
    pub(super) passwords: Passwords,
    pub(super) used_tokens: UsedTokens,
    /// The id under which the door appears as an etcd member.
    pub(super) member_id: u64,
    /// The etcd member list. It is `None` unless the door is run by a node.
    pub(super) members: Option<Arc<Members>>,
    /// Finds out which nodes are full, for `describe_lack_of_space`.
    full_nodes: FullNodes,
}

impl Store {
    /// Opens the sessions with the store. If the leader cannot be reached, opens *provisional* sessions through any
    /// replica. `poll_status` replaces those once a leader responds.
    pub(super) async fn connect(
        settings: Settings,
        threads: Threads,
    ) -> std::result::Result<Self, ClientError> {
        let store_session = match StoreSession::open(&settings, ReadAt::Leader).await {
            Err(error) if error.conclusion() != Conclusion::Refused => {
                tracing::warn!(%error, "the keyspace has no leader: asking any replica");
                StoreSession::open(&settings, ReadAt::Follower)
                    .await
                    .map_err(|_| error)?
            }
            opened => opened?,
        };
        let (initial_status, has_leader) = (
            store_session.initial_status,
            !store_session.is_provisional(),
        );
        let endpoints = Vec::from_iter(settings.addresses.split(',').map(str::to_owned));
        let group = store_session.session.group();
        let members = settings
            .node
            .map(|it| Members::start(it, endpoints, &settings.keyspace, group));
        let members = members
            .transpose()
            .map_err(|it| settings.not_reached(&it))?;
        let sessions = DoorSessions::open(store_session, &settings, &threads).await?;
        let url = settings.advertise.first().unwrap_or(&settings.keyspace);
        Ok(Self {
            member_id: settings
                .node
                .map_or(members::member_id(url), members::node_member_id),
            members,
            pool: MemoryPool::new(settings.budget.bytes() / POOL_DIVISOR),
            full_nodes: FullNodes::new(&settings.addresses),
            passwords: Passwords::new(settings.threads),
            used_tokens: UsedTokens::default(),
            settings,
            scan_permits: Semaphore::new(SCANS_MAX),
            newest_read_revision: AtomicU64::new(0),
            rights_epoch: AtomicU64::new(0),
            rights_changes: AtomicU64::new(0),
            threads,
            sessions: watch::Sender::new(Arc::new(sessions)),
            situation: watch::Sender::new(has_leader.then_some(initial_status)),
            outage: watch::Sender::new(None),
            has_version_4: AtomicBool::new(false),
            renewing_since_ns: AtomicU64::new(u64::MAX),
            takes_callers: initial_status.takes_callers.into(),
            had_users: initial_status.has_users.into(),
            seen_revision: initial_status.standing.revision.into(),
        })
    }

    /// Returns the sessions of the current thread.
    pub(super) fn sessions(&self) -> Arc<Sessions> {
        self.sessions.borrow().of_this_thread()
    }

    /// Returns the session for lease renewals, which all threads share.
    pub(super) fn renewals(&self) -> Session<Kv> {
        self.sessions.borrow().renewals.session.clone()
    }

    /// Returns the sessions of all threads, and the session for renewals.
    fn all_sessions(&self) -> Arc<DoorSessions> {
        Arc::clone(&self.sessions.borrow())
    }

    /// Waits until the door has replaced its sessions, for example because the keyspace was deleted and restored.
    pub(super) fn replaced(&self) -> impl Future<Output = ()> + use<> {
        let mut sessions = self.sessions.subscribe();
        async move {
            let _ = sessions.changed().await;
        }
    }

    /// Builds a response header, and records that a client may have seen `revision`.
    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        self.note_seen(revision);
        Some(ResponseHeader {
            cluster_id: self.sessions.borrow().renewals.initial_status.standing.id,
            member_id: self.member_id,
            revision: revision.cast_signed(),
            raft_term: 1,
        })
    }

    /// Records that a client may have seen `revision`.
    fn note_seen(&self, revision: u64) {
        // Load first, because an unnecessary write would invalidate the cache line on the other threads.
        if self.seen_revision.load(Relaxed) < revision {
            self.seen_revision.fetch_max(revision, Relaxed);
        }
    }

    /// Reads the store's current status from its leader.
    pub(super) async fn read_situation(&self) -> Result<Situation> {
        Ok(self.read_situation_in(&self.sessions().reads).await?)
    }

    /// Reads the store's status through `session`. Also updates `takes_callers` and `had_users`, and passes the log
    /// index of the read to the member list.
    async fn read_situation_in(
        &self,
        session: &Session<Kv>,
    ) -> std::result::Result<Situation, ClientError> {
        let (status, index) = sessions::read_situation(session).await?;
        if let Some(members) = &self.members {
            members.note_index(session.group(), index);
        }
        self.takes_callers.fetch_or(status.takes_callers, Relaxed);
        self.had_users.store(status.has_users, Relaxed);
        Ok(status)
    }

    /// Returns whether users were enabled when the store last reported its status.
    pub(super) fn had_users(&self) -> bool {
        self.had_users.load(Relaxed)
    }

    /// Returns the store's status from the last poll. Returns `None` if that poll failed, which counts as having no
    /// leader.
    pub(super) fn situation(&self) -> Option<Situation> {
        *self.situation.borrow()
    }

    /// Subscribes to the reason why the door cannot reconnect to a usable store.
    pub(super) fn outage(&self) -> watch::Receiver<Option<String>> {
        self.outage.subscribe()
    }

    /// Returns why the replica on the door's node is unhealthy. The store may still respond through other replicas.
    pub(super) fn health_problem(&self) -> Option<String> {
        self.members.as_ref()?.health_problem()
    }

    /// Fails if the store's replica on the door's node is unhealthy. Also fails for an unhealthy replica on a node
    /// outside etcd's member list, which a client that checks each member would miss.
    ///
    /// This is the check behind `etcdctl endpoint health`, which scripts use to decide whether they may stop another
    /// node.
    pub(super) fn require_health(&self) -> Result<()> {
        let problem = self.members.as_ref().and_then(|it| it.any_health_problem());
        problem.map_or(Ok(()), |why| {
            let text = format!("not healthy: {why}");
            Err(Failure::new(Code::Unavailable, text))
        })
    }

    /// Records the rights epoch that came with a page of watch events. Called only on the thread that serves watches.
    pub(super) fn note_rights(&self, epoch: u64) {
        if self.rights_epoch.swap(epoch, Relaxed) != epoch {
            self.rights_changes.fetch_add(1, Relaxed);
        }
    }

    /// Returns how many times the rights epoch has changed. After a change, a watcher gets no events until its
    /// permission has been checked again.
    pub(super) fn rights_changes(&self) -> u64 {
        self.rights_changes.load(Relaxed)
    }

    /// Returns whether version 3 of `kv` is known to be in force, so that an operation can name its caller.
    pub(super) fn takes_callers(&self) -> bool {
        self.takes_callers.load(Relaxed)
    }

    /// Asks the store when the next *attendance* report is due. With these reports, doors tell the store that they are
    /// serving, which it must know to expire leases on time.
    ///
    /// Returns `None` unless version 4 of `kv` is in force, and updates `has_version_4` accordingly. The query does not
    /// use the session, so that it does not wait for earlier commands.
    pub(super) async fn attendance(&self) -> std::result::Result<Option<Attended>, ClientError> {
        let attended = match self
            .renewals()
            .within(LEADERLESS_TIMEOUT)
            .read(&Attendance, QueryLevel::Linearizable)
            .await
        {
            Err(ClientError::Refused(Refusal::BadOperation)) => None,
            answer => answer?.value()?,
        };
        self.has_version_4.store(attended.is_some(), Relaxed);
        Ok(attended)
    }

    /// Returns whether the store is known to accept several puts in one command.
    pub(super) fn can_batch_puts(&self) -> bool {
        self.has_version_4.load(Relaxed)
    }

    /// Returns whether version 4 of `kv` is in force. Asks the store unless the cached answer is `true`.
    pub(super) async fn has_version_4(&self) -> Result<bool> {
        if self.has_version_4.load(Relaxed) {
            return Ok(true);
        }
        // After an upgrade, the store's queries report the new version only once it has applied a command. So send one
        // that changes nothing.
        Box::pin(self.sessions().upkeep.call(&Remaining(0))).await?;
        Ok(Box::pin(self.attendance()).await?.is_some())
    }

    /// Records that a batch of renewals is being sent now, or with `false` that it has been answered.
    pub(super) fn set_renewing(&self, is_renewing: bool) {
        let since_ns = if is_renewing { now_ns() } else { u64::MAX };
        self.renewing_since_ns.store(since_ns, Relaxed);
    }

    /// Returns for how long the current batch of renewals has been unanswered, or 0 if there is none.
    pub(super) fn renewal_delay_ns(&self) -> u64 {
        now_ns().saturating_sub(self.renewing_since_ns.load(Relaxed))
    }

    /// Waits until the cached status says that the store has no leader.
    pub(super) async fn leader_lost(&self) {
        let _ = self.situation.subscribe().wait_for(Option::is_none).await;
    }

    /// Describes what is full (some nodes, or the keyspace), and how much space is used. Returns `None` if `failure` is
    /// not caused by a lack of space, or if the keyspace's status cannot be read.
    pub(super) async fn describe_lack_of_space(&self, failure: &Failure) -> Option<String> {
        if failure.are_nodes_full {
            return Some(
                self.full_nodes
                    .describe(self.sessions().reading_client())
                    .await,
            );
        }
        if failure.message != NO_SPACE.message {
            return None;
        }
        // Read the status again, because the last poll may predate the writes that filled the store.
        let (standing, keyspace) = (
            self.read_situation().await.ok()?.standing,
            &self.settings.keyspace,
        );
        Some(format!(
            "keyspace {keyspace} holds {} of {} bytes",
            standing.bytes, standing.bytes_max
        ))
    }

    /// Polls the store's status forever, and tries to reconnect when a poll fails. Uses the session for renewals, so
    /// that a queue of slow reads is not mistaken for an outage.
    pub(super) async fn poll_status(&self) {
        let mut rejected_store = None;
        loop {
            let session = self.renewals().within(LEADERLESS_TIMEOUT);
            let status = match self.all_sessions().renewals.is_provisional() {
                true => Err(ClientError::TimedOut),
                false => self.poll_situation(&session).await,
            };
            let had_leader = self
                .situation
                .send_replace(status.as_ref().ok().copied())
                .is_some();
            match status {
                Ok(status) => {
                    self.note_seen(status.standing.revision);
                    self.outage.send_replace(None);
                    if !had_leader {
                        tracing::info!("the keyspace answers again");
                    }
                }
                Err(error) => {
                    if had_leader {
                        tracing::warn!(%error, "the keyspace does not answer");
                    }
                    if let Err(why) =
                        Box::pin(self.reconnect(error.conclusion(), &mut rejected_store)).await
                        && self.outage.send_replace(Some(why.clone())).as_ref() != Some(&why)
                    {
                        tracing::warn!(why, "the door has no store to serve");
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads the store's status, and checks that the door may serve a store in that state.
    async fn poll_situation(
        &self,
        session: &Session<Kv>,
    ) -> std::result::Result<Situation, ClientError> {
        let status = self.read_situation_in(session).await?;
        sessions::require_admin_for_users(session, &status).await?;
        Ok(status)
    }

    /// Looks up the keyspace by name again, after a poll has failed. Fails with the reason if no usable store is found.
    ///
    /// Switches to new sessions in three cases: the name belongs to a different store, the poll was refused
    /// (`conclusion` classifies its error), or the current sessions are provisional.
    ///
    /// A deleted keyspace may be restored under the same name. The door never creates the keyspace again, because the
    /// restore would then find the name taken.
    ///
    /// A store is rejected if clients have already seen a higher revision than it has. Unless it is the door's current
    /// store, it is also recorded in `rejected_store`, and stays rejected after its revision has caught up. By then it
    /// has reused revision numbers that clients know for other changes.
    async fn reconnect(
        &self,
        conclusion: Conclusion,
        rejected_store: &mut Option<Identity>,
    ) -> std::result::Result<(), String> {
        let (sessions, mut settings) = (self.all_sessions(), self.settings.clone());
        let (current, seen_revision) = (&sessions.renewals, self.seen_revision.load(Relaxed));
        // Also try the cluster's current nodes, because the configured nodes may all have left the cluster.
        if let Ok(map) = current
            .client
            .within(POLL_INTERVAL)
            .driver()
            .refresh_map()
            .await
        {
            let addresses = map.nodes.into_iter().map(|it| it.address);
            settings.addresses = addresses
                .chain([settings.addresses])
                .collect::<Vec<_>>()
                .join(",");
        }
        let opening_timeout = settings.latency.opening_timeout(LEADERLESS_TIMEOUT);
        let found = timeout(
            opening_timeout,
            StoreSession::open(&settings, ReadAt::Leader),
        )
        .await;
        let found = flatten_timeout(found)?;
        if found.cluster != current.cluster && settings.cluster.is_none() {
            return Err(
                "another cluster has taken the addresses; restart the door if it is to serve that"
                    .to_owned(),
            );
        }
        if found.initial_status.standing.revision < seen_revision
            || *rejected_store == Some(found.identity())
        {
            *rejected_store = Some(found.identity()).filter(|it| *it != current.identity());
            return Err(format!(
                "its revision is below {seen_revision}, so watchers would miss changes; delete it, \
                 and restore with `--above` that number, or restart all clients and then the door"
            ));
        }
        if found.identity() != current.identity()
            || conclusion == Conclusion::Refused
            || current.is_provisional()
        {
            let found = flatten_timeout(
                timeout(
                    opening_timeout,
                    DoorSessions::open(found, &settings, &self.threads),
                )
                .await,
            )?;
            tracing::info!("the door has found its keyspace anew; all streams begin again");
            self.takes_callers
                .store(found.renewals.initial_status.takes_callers, Relaxed);
            self.has_version_4.store(false, Relaxed);
            self.sessions.send_replace(Arc::new(found));
        }
        Ok(())
    }

    pub(super) async fn close(&self) {
        self.all_sessions().close(POLL_INTERVAL).await;
    }
}

/// Flattens the result of opening sessions with a timeout, and turns either error into a message.
fn flatten_timeout<T>(
    result: std::result::Result<std::result::Result<T, ClientError>, Elapsed>,
) -> std::result::Result<T, String> {
    let answered = result.map_err(|_| "no leader answers; `margay health` says why".to_owned())?;
    answered.map_err(|error| match error == ClientError::Refused(Refusal::DENIED) {
        true => "its principal needs the role write on the keyspace, or admin if the store has users: \
                 see `margay access grant`".to_owned(),
        false => error.to_string(),
    })
}
