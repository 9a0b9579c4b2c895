//! The keyspace behind a door: its sessions, and whether it answers.

use super::failure::{Failure, NO_SPACE, Result};
use super::limits::{LEADERLESS, ROOM_SHARE, SCANS_MAX};
use super::protocol::messages::ResponseHeader;
use crate::Budget;
use crate::full_nodes::FullNodes;
use crate::room::Room;
use margay_client::{Client, ClientError, Conclusion, Options, QueryLevel, Session};
use margay_resources::kv::{Kv, Standing, Status};
use margay_types::ClusterId;
use std::sync::Arc;

use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

/// The pause between two looks at the store.
const LOOK: Duration = Duration::from_millis(500);

/// Renewals leave a silent leader after this time, so that they reach the next one before the shortest lease ends.
const RENEWAL_SILENCE_NS: u64 = 500_000_000;

/// What a door serves, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses of nodes, with commas between them.
    pub addresses: String,
    /// The name of the cluster, if nodes of another one are to be passed over.
    pub cluster: Option<String>,
    /// A keyspace of the machine `kv`, with one group.
    pub keyspace: String,
    /// The URLs of all doors, this one first. Without any, the door names the address at which a client has reached it.
    pub advertise: Vec<String>,
    /// How often a quiet watcher that asks for it is told the revision.
    pub progress_interval: Duration,
    /// How long a request waits for the cluster.
    pub timeout: Duration,
    /// The certificate for the clients of etcd. If it comes with authorities, they need certificates, too. Towards the
    /// cluster, a door uses the TLS of its process.
    pub tls: Option<Arc<margay_tls::Store>>,
    /// The memory for all that its callers cause.
    pub budget: Budget,
}

impl Settings {
    /// The default settings for a keyspace.
    #[must_use]
    pub fn new(addresses: &str, keyspace: &str) -> Self {
        Self {
            addresses: addresses.to_owned(),
            cluster: None,
            keyspace: keyspace.to_owned(),
            advertise: Vec::new(),
            progress_interval: Duration::from_secs(5),
            timeout: margay_client::options::TIMEOUT,
            tls: None,
            budget: Budget::default(),
        }
    }
}

/// Each session has a client and so a connection of its own: no scan or large write is ahead of a renewal.
pub(super) struct Sessions {
    pub(super) writes: Session<Kv>,
    pub(super) renewals: Session<Kv>,
    pub(super) reads: Session<Kv>,
    clients: [Client; 3],
    cluster: ClusterId,
    /// How the store stood when they were opened.
    first: Standing,
}

impl Sessions {
    async fn open(settings: &Settings) -> std::result::Result<Self, ClientError> {
        let open = |options| async move {
            let (addresses, limit) = (&settings.addresses, settings.timeout);
            let client = match &settings.cluster {
                Some(cluster) => Client::connect_to(cluster, addresses, options, limit).await?,
                None => Client::connect_with(addresses, options, limit).await?,
            };
            Ok::<_, ClientError>((client.session::<Kv>(&settings.keyspace).await?, client))
        };
        let usual = Options::default();
        let hasty = Options {
            silence_ns: RENEWAL_SILENCE_NS,
            ..usual
        };
        let (writes, renewals, reads) = tokio::try_join!(open(usual), open(hasty), open(usual))?;
        let first = reads
            .0
            .ask(&Status, QueryLevel::Linearizable)
            .await?
            .value()?;
        if i64::try_from(first.revision).is_err() {
            let why =
                "the revision of the keyspace is above 2^63, which etcd's clients cannot read";
            return Err(ClientError::NoKeyspace(why.to_owned()));
        }
        let cluster = reads.1.driver().refresh_map().await?.cluster;
        Ok(Self {
            // A client that was told of a timeout may have written something else since.
            writes: writes.0.giving_up(),
            renewals: renewals.0.giving_up(),
            reads: reads.0,
            clients: [writes.1, renewals.1, reads.1],
            cluster,
            first,
        })
    }
}

/// What all calls of a door share.
pub(super) struct Store {
    pub(super) settings: Settings,
    pub(super) room: Room,
    pub(super) scans: Semaphore,
    /// The session has one place for the first piece of a large write.
    pub(super) staging: Mutex<()>,

    sessions: watch::Sender<Arc<Sessions>>,
    /// The last answer; `None` while the store has no leader.
    standing: watch::Sender<Option<Standing>>,
    pub(super) member_id: u64,
    full_nodes: FullNodes,
}

impl Store {
    pub(super) async fn connect(settings: Settings) -> std::result::Result<Self, ClientError> {
        let sessions = Sessions::open(&settings).await?;
        let standing = sessions.first;
        Ok(Self {
            member_id: member_id(settings.advertise.first().unwrap_or(&settings.keyspace)),
            room: Room::new(settings.budget.bytes() / ROOM_SHARE),
            full_nodes: FullNodes::new(&settings.addresses),
            settings,
            scans: Semaphore::new(SCANS_MAX),
            staging: Mutex::new(()),

            sessions: watch::Sender::new(Arc::new(sessions)),
            standing: watch::Sender::new(Some(standing)),
        })
    }

    pub(super) fn sessions(&self) -> Arc<Sessions> {
        Arc::clone(&self.sessions.borrow())
    }

    /// Waits until another keyspace has taken the name.
    pub(super) fn replaced(&self) -> impl Future<Output = ()> + use<> {
        let mut sessions = self.sessions.subscribe();
        async move {
            let _ = sessions.changed().await;
        }
    }

    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: self.sessions.borrow().first.id,
            member_id: self.member_id,
            revision: revision.cast_signed(),
            raft_term: 1,
        })
    }

    /// Asks how the store stands now.
    pub(super) async fn status(&self) -> Result<Standing> {
        Ok(self
            .sessions()
            .reads
            .ask(&Status, QueryLevel::Linearizable)
            .await?
            .value()?)
    }

    /// How it stood a moment ago, unless it has no leader.
    pub(super) fn standing(&self) -> Option<Standing> {
        *self.standing.borrow()
    }

    pub(super) async fn leader_lost(&self) {
        let _ = self.standing.subscribe().wait_for(Option::is_none).await;
    }

    /// What is full, with its figures, if that is the reason of this failure.
    pub(super) async fn describe_lack_of_space(&self, failure: &Failure) -> Option<String> {
        if failure.are_nodes_full {
            return Some(self.full_nodes.describe(&self.sessions().clients[2]).await);
        }
        let (standing, keyspace) = (
            self.standing().filter(|_| *failure == NO_SPACE)?,
            &self.settings.keyspace,
        );
        Some(format!(
            "keyspace {keyspace} holds {} of {} bytes",
            standing.bytes, standing.bytes_max
        ))
    }

    /// Looks at the store for ever. It asks beside the renewals, so that a queue of reads is not taken for an outage.
    pub(super) async fn observe(&self) {
        let (mut revision, mut told) = (self.sessions().first.revision, None);
        loop {
            let session = self.sessions().renewals.within(LEADERLESS);
            let answer = session.ask(&Status, QueryLevel::Linearizable).await;
            let standing = answer.and_then(|it| it.value());
            let had_leader = self
                .standing
                .send_replace(standing.as_ref().ok().copied())
                .is_some();
            match standing {
                Ok(standing) => {
                    (revision, told) = (standing.revision, None);

                    if !had_leader {
                        tracing::info!("the keyspace answers again");
                    }
                }
                Err(error) => {
                    if had_leader {
                        tracing::warn!(%error, "the keyspace does not answer");
                    }
                    if let Err(why) = Box::pin(self.find_again(error.conclusion(), revision)).await
                        && told.replace(why.clone()).as_ref() != Some(&why)
                    {
                        tracing::warn!(why, "the door has no store to serve");
                    }
                }
            }
            sleep(LOOK).await;
        }
    }

    /// A keyspace that was deleted may be restored under its name. The door never creates it again, which would take
    /// the name from the restore. Clients may have seen the revision `seen`. An error says why nothing fit was found.
    async fn find_again(
        &self,
        conclusion: Conclusion,
        seen: u64,
    ) -> std::result::Result<(), String> {
        let (known, mut settings) = (self.sessions(), self.settings.clone());
        // The nodes of the start may all have left.
        if let Ok(map) = known.clients[1].within(LOOK).driver().refresh_map().await {
            let addresses = map.nodes.into_iter().map(|it| it.address);
            settings.addresses = addresses
                .chain([settings.addresses])
                .collect::<Vec<_>>()
                .join(",");
        }
        let found = timeout(LEADERLESS, Sessions::open(&settings)).await;
        let found = found.map_err(|_| "no leader answers; `margay health` says why".to_owned())?;
        let found = found.map_err(|error| error.to_string())?;
        if found.cluster != known.cluster && settings.cluster.is_none() {
            return Err(
                "another cluster has taken the addresses; restart the door if it is to serve that"
                    .to_owned(),
            );
        }
        if found.first.revision < seen {
            return Err(format!(
                "its revision is below {seen}, so watchers would miss changes; delete it, and restore with `--above` \
                 that number, or restart all clients and then the door"
            ));
        }
        let place = |it: &Sessions| (it.cluster, it.reads.group(), it.first.id);
        if place(&found) != place(&known) || conclusion == Conclusion::Refused {
            tracing::info!("the door has found its keyspace anew; all streams begin again");
            self.sessions.send_replace(Arc::new(found));
        }
        Ok(())
    }

    pub(super) async fn close(&self) {
        let [a, b, c] = self
            .sessions()
            .clients
            .clone()
            .map(|it| it.within(LOOK).close());
        // Sessions that stay open end by their timeout.
        let _ = tokio::join!(a, b, c);
    }
}

/// The id of the door with this URL. All doors agree on it.
pub(super) fn member_id(url: &str) -> u64 {
    xxh3_64(url.as_bytes()).max(1)
}
