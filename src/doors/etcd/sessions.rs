//! The sessions of a door in its keyspace. Each has a client, and so a connection of its own: no scan or large write is
//! ahead of a renewal.

use super::pending_puts::PutBatch;
use super::remaining_counts::RemainingCounts;
use super::settings::Settings;
use super::threads::{self, Threads};
use futures_util::future::{join_all, try_join_all};
use margay_client::{Client, ClientError, Options, QueryLevel, ReadAt, Refusal, Session};
use margay_resources::kv::{Kv, Overview, Situation, Status};
use margay_types::{ClusterId, GroupId, Index};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Asks how the store stands now, and at which entry. Nodes of older versions tell less.
pub(super) async fn read_situation(
    session: &Session<Kv>,
) -> Result<(Situation, Index), ClientError> {
    match session.ask(&Overview, QueryLevel::Linearizable).await {
        Err(ClientError::Refused(Refusal::BadOperation)) => {
            let answer = session.ask(&Status, QueryLevel::Linearizable).await?;
            Ok((answer.value()?.into(), answer.index()))
        }
        answer => answer.and_then(|it| Ok((it.value()?, it.index()))),
    }
}

/// A session, and which store it has found.
pub(super) struct StoreSession {
    pub(super) session: Session<Kv>,
    pub(super) client: Client,
    pub(super) cluster: ClusterId,
    /// How the store stood when it was opened.
    pub(super) first: Situation,
    /// Who has said so.
    read_at: ReadAt,
}

impl StoreSession {
    /// Opens the session for renewals, which also finds out whether the store answers.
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
        let (addresses, limit) = (
            &settings.addresses,
            settings.latency.opening_timeout(settings.timeout),
        );
        let client = match &settings.cluster {
            Some(cluster) => Client::connect_to(cluster, addresses, options, limit).await?,
            None => Client::connect_with(addresses, options, limit).await?,
        };
        let session = client
            .read_at(read_at)
            .session::<Kv>(&settings.keyspace)
            .await?;
        let first = match read_at == ReadAt::Leader {
            true => read_situation(&session).await?.0,
            false => session.read(&Overview, QueryLevel::Causal).await?.value()?,
        };
        if i64::try_from(first.standing.revision).is_err() {
            let why =
                "the revision of the keyspace is above 2^63, which etcd's clients cannot read";
            return Err(ClientError::NoKeyspace(why.to_owned()));
        }
        let cluster = client.driver().refresh_map().await?.cluster;
        Ok(Self {
            session: session.within(settings.timeout),
            client: client.within(settings.timeout),
            cluster,
            first,
            read_at,
        })
    }

    /// Was it opened without a leader? Then it serves only until one answers.
    pub(super) fn is_provisional(&self) -> bool {
        self.read_at != ReadAt::Leader
    }

    pub(super) fn identity(&self) -> Identity {
        (self.cluster, self.session.group(), self.first.standing.id)
    }
}

/// What tells a store from another one of the same name.
pub(super) type Identity = (ClusterId, GroupId, u64);

/// The sessions of one thread.
pub(super) struct Sessions {
    pub(super) writes: Session<Kv>,
    pub(super) reads: Session<Kv>,
    /// Reads without a session, at a replica that need not have a leader.
    pub(super) replica: Session<Kv>,
    /// `writes` has one place for the pieces of a large write.
    pub(super) staging: Mutex<()>,
    pub(super) remaining_counts: RemainingCounts,
    pub(super) puts: PutBatch,
    clients: [Client; 2],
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
        let (writes, reads) = tokio::try_join!(open(), open())?;
        if [writes.identity(), reads.identity()] != [identity; 2] {
            // As if it were not there yet, so that the caller tries again.
            return Err(ClientError::NoKeyspace(settings.keyspace));
        }
        let replica = reads
            .client
            .read_at(ReadAt::Follower)
            .keyspace::<Kv>(&settings.keyspace)
            .await?;
        Ok(Arc::new(Self {
            replica: replica.of([]),
            // A client that was told of a timeout may have written something else since.
            writes: writes.session.giving_up(),
            reads: reads.session,
            staging: Mutex::new(()),
            remaining_counts: RemainingCounts::default(),
            puts: PutBatch::default(),
            clients: [writes.client, reads.client],
        }))
    }
}

/// All sessions of a door. They are in the same store.
pub(super) struct DoorSessions {
    pub(super) renewals: StoreSession,
    by_thread: Vec<Arc<Sessions>>,
}

impl DoorSessions {
    /// Each thread opens its own, because a client runs where it was connected.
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
        Arc::clone(&self.by_thread[threads::own_number()])
    }

    /// Sessions that are not closed in time end by their timeout.
    pub(super) async fn close(&self, time: Duration) {
        let clients = self.by_thread.iter().flat_map(|it| &it.clients);
        let clients = clients.chain([&self.renewals.client]);
        join_all(clients.map(|it| it.within(time).close())).await;
    }
}
