//! Opens the client sessions through which a *door* (the etcd proxy) uses its *store*. The store is a Margay keyspace
//! that runs the state machine `kv`.
//!
//! Each thread has one session for writes, one for upkeep and one for reads. All threads share one session for lease
//! renewals. Each of these sessions has its own cluster client, and thus its own connection, so that a renewal or the
//! release of a lock does not queue behind a scan or a large write.

use super::pending_puts::PutBatch;
use super::remaining_counts::RemainingCounts;
use super::settings::Settings;
use super::threads::{self, Threads};
use futures_util::future::{join_all, try_join_all};
use margay_client::{Client, ClientError, Options, QueryLevel, ReadAt, Session};
use margay_resources::kv::{As, Authorize, Caller, Kv, Overview, Situation};
use margay_types::{ClusterId, GroupId, Index};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Reads the store's current status (a `Situation`), and returns it with the log index at which it was read.
pub(super) async fn read_situation(
    session: &Session<Kv>,
) -> Result<(Situation, Index), ClientError> {
    let answer = session.ask(&Overview, QueryLevel::Linearizable).await?;
    Ok((answer.value()?, answer.index()))
}

/// Fails with `Refusal::DENIED` if the store has users, and the door's principal lacks the role `admin`. Such a door
/// could serve some calls, but no watch and no long range.
pub(super) async fn require_admin_for_users(
    session: &Session<Kv>,
    status: &Situation,
) -> Result<(), ClientError> {
    if status.has_users {
        let query = As(Caller::Owner, Authorize::Any);
        session.read(&query, QueryLevel::Causal).await?;
    }
    Ok(())
}

/// An open session, with the information that identifies its store.
pub(super) struct StoreSession {
    pub(super) session: Session<Kv>,
    pub(super) client: Client,
    pub(super) cluster: ClusterId,
    /// The status of the store when the session was opened.
    pub(super) initial_status: Situation,
    /// Whether `initial_status` was read from the leader or from any replica.
    read_at: ReadAt,
}

impl StoreSession {
    /// Opens the session for lease renewals. The door also uses this session to check whether the store responds. The
    /// session tries to cancel a command that times out (`giving_up`).
    pub(super) async fn open(settings: &Settings, read_at: ReadAt) -> Result<Self, ClientError> {
        let options = Options {
            silence_ns: u64::try_from(settings.latency.renewal_silence().as_nanos())
                .unwrap_or(u64::MAX),
            ..Options::default()
        };
        let mut opened = Self::open_with(settings, options, read_at).await?;
        opened.session = opened.session.giving_up();
        Ok(opened)
    }

    async fn open_with(
        settings: &Settings,
        options: Options,
        read_at: ReadAt,
    ) -> Result<Self, ClientError> {
        let (addresses, opening_timeout) = (
            &settings.addresses,
            settings.latency.opening_timeout(settings.timeout),
        );
        let client = match &settings.cluster {
            Some(cluster) => {
                Client::connect_to(cluster, addresses, options, opening_timeout).await?
            }
            None => Client::connect_with(addresses, options, opening_timeout).await?,
        };
        let session = client
            .read_at(read_at)
            .session::<Kv>(&settings.keyspace)
            .await?;
        let initial_status = match read_at == ReadAt::Leader {
            true => read_situation(&session).await?.0,
            false => session.read(&Overview, QueryLevel::Causal).await?.value()?,
        };
        if i64::try_from(initial_status.standing.revision).is_err() {
            let why =
                "the revision of the keyspace is above 2^63, which etcd's clients cannot read";
            return Err(ClientError::BadAnswer(why.to_owned()));
        }
        require_admin_for_users(&session, &initial_status).await?;
        let cluster = client.driver().refresh_map().await?.cluster;
        Ok(Self {
            session: session.within(settings.timeout),
            client: client.within(settings.timeout),
            cluster,
            initial_status,
            read_at,
        })
    }

    /// Returns whether the session was opened without a leader. The door replaces such a session once a leader
    /// responds.
    pub(super) fn is_provisional(&self) -> bool {
        self.read_at != ReadAt::Leader
    }

    pub(super) fn identity(&self) -> Identity {
        (
            self.cluster,
            self.session.group(),
            self.initial_status.standing.id,
        )
    }
}

/// The identity of a store: its cluster, its Raft group, and the id that `kv` reports. It changes if the keyspace is
/// replaced by another one with the same name.
pub(super) type Identity = (ClusterId, GroupId, u64);

/// The sessions of one thread.
pub(super) struct Sessions {
    pub(super) writes: Session<Kv>,
    /// The session for commands that only release something or keep it alive, such as unlocks and revocations. An
    /// overloaded leader still admits those. But a session keeps its commands in order, so in `writes` they would wait
    /// behind every put that the leader refuses.
    pub(super) upkeep: Session<Kv>,
    pub(super) reads: Session<Kv>,
    /// A handle for reads without a session. Any replica may answer them, even while there is no leader.
    pub(super) replica: Session<Kv>,
    /// Held while a large transaction is uploaded in pieces. The session `writes` can have only one upload at a time.
    pub(super) upload_lock: Mutex<()>,
    /// The cached key counts for clients that page through a range.
    pub(super) remaining_counts: RemainingCounts,
    /// The puts that wait to be sent together as one command.
    pub(super) puts: PutBatch,
    /// The cluster clients behind `writes`, `reads` and `upkeep`, in that order.
    clients: [Client; 3],
}

impl Sessions {
    pub(super) const fn reading_client(&self) -> &Client {
        &self.clients[1]
    }

    async fn open(
        settings: Settings,
        identity: Identity,
        read_at: ReadAt,
    ) -> Result<Arc<Self>, ClientError> {
        let open = || StoreSession::open_with(&settings, Options::default(), read_at);
        let (writes, reads, upkeep) = tokio::try_join!(open(), open(), open())?;
        if [writes.identity(), reads.identity(), upkeep.identity()] != [identity; 3] {
            // The keyspace was replaced after `identity` was read. Report it as missing, so that the caller starts
            // again.
            return Err(ClientError::NoKeyspace(settings.keyspace));
        }
        let replica = reads
            .client
            .read_at(ReadAt::Follower)
            .keyspace::<Kv>(&settings.keyspace)
            .await?;
        Ok(Arc::new(Self {
            replica: replica.of([]),
            // `giving_up` tries to cancel a write that times out. If that write were applied later, it could overwrite
            // a newer write of the same etcd client.
            writes: writes.session.giving_up(),
            upkeep: upkeep.session.giving_up(),
            reads: reads.session,
            upload_lock: Mutex::new(()),
            remaining_counts: RemainingCounts::default(),
            puts: PutBatch::default(),
            clients: [writes.client, reads.client, upkeep.client],
        }))
    }
}

/// All sessions of a door. They all belong to the same store.
pub(super) struct DoorSessions {
    pub(super) renewals: StoreSession,
    by_thread: Vec<Arc<Sessions>>,
}

impl DoorSessions {
    /// Opens the sessions of all threads. Each thread opens its own, because a cluster client does its I/O on the
    /// thread that created it.
    pub(super) async fn open(
        renewals: StoreSession,
        settings: &Settings,
        threads: &Threads,
    ) -> Result<Self, ClientError> {
        let identity = renewals.identity();
        let opened = threads.handles().map(|thread| {
            let task = thread.spawn(Sessions::open(settings.clone(), identity, renewals.read_at));
            async {
                task.await
                    .unwrap_or_else(|error| Err(settings.not_reached(&error)))
            }
        });
        let by_thread = try_join_all(opened).await?;
        Ok(Self {
            renewals,
            by_thread,
        })
    }

    pub(super) fn of_this_thread(&self) -> Arc<Sessions> {
        Arc::clone(&self.by_thread[threads::current_index()])
    }

    /// Closes all sessions, and waits at most `timeout` for that. The cluster eventually expires any session that could
    /// not be closed.
    pub(super) async fn close(&self, timeout: Duration) {
        let clients = self.by_thread.iter().flat_map(|it| &it.clients);
        let clients = clients.chain([&self.renewals.client]);
        join_all(clients.map(|it| it.within(timeout).close())).await;
    }
}
