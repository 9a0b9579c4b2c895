//! Handles the requests that form a new cluster from *blank* nodes, which belong to no cluster yet. Each request
//! carries the *genesis*: the cluster's name and its first nodes. The genesis identifies each node by its
//! *incarnation*, the id of its data directory. The hash of the genesis is the cluster's id. A node stores that id in
//! its *manifest*, the file that says who the node is.
//!
//! If two bootstrap attempts want the same node at the same time, only one may get it. So an attempt has two phases.
//! First it sends each node a `Claim`, which reserves the node for a limited time. Only if every node has agreed does
//! it send `Bootstrap`, which forms the cluster. An attempt that fails in the first phase has changed nothing durable.

use crate::limits::{OVERLOADED_RETRY_MS, WAITING_BOOTSTRAPS_MAX};
use crate::shard::control::manifest::Manifest;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{ClusterId, Incarnation};
use margay_wire::admin::{Bootstrap, BootstrapAnswer, Claim, Claimed, NodeReplaced};
use margay_wire::client::ResponseHead;
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;

/// The state of a blank node while it forms or joins a cluster.
#[derive(Debug, Default)]
pub(crate) struct BootstrapState {
    /// The cluster for which this node is reserved. The reservation may have expired.
    reservation: Option<Reservation>,
    /// The bootstrap requests that wait for their answer until the cluster is formed.
    waiting_requests: Vec<Requester>,
}

/// The reservation of a blank node for one cluster.
#[derive(Clone, Debug)]
struct Reservation {
    cluster: ClusterId,
    name: String,
    until_ns: u64,
}

impl BootstrapState {
    /// Reserves this node, without a time limit, for an existing cluster that it is joining. This keeps a bootstrap
    /// from taking the node before its manifest names that cluster.
    pub(crate) fn reserve_for_joining(&mut self, cluster: ClusterId, name: String) {
        let until_ns = u64::MAX;
        self.reservation = Some(Reservation {
            cluster,
            name,
            until_ns,
        });
    }

    /// Handles a request to form a cluster. Returns `true` if this request has started the formation. The shard must
    /// then create its replica of group 0, the metadata group.
    pub(crate) fn on_bootstrap<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: &mut Manifest<S::Disk>,
        to: Requester,
        request: &Bootstrap,
    ) -> Result<bool, Refusal> {
        let was_forming = manifest.forming().is_some();
        let answer = match Genesis::decode(&request.genesis) {
            Err(error) => BootstrapAnswer::NotAGenesis {
                reason: error.to_string(),
            },
            Ok(genesis) => match self.answer_or_queue(context, manifest, to, &genesis) {
                Some(answer) => answer,
                None => return Ok(!was_forming && manifest.forming().is_some()),
            },
        };
        context.send_answer::<Bootstrap>(to, &answer)?;
        Ok(false)
    }

    /// Handles a `Claim`: reserves this node for a bootstrap attempt, or ends that attempt's reservation if `hold_ms`
    /// is 0. Nothing is written to disk, so the reservation ends when it expires or when the process exits.
    pub(crate) fn claim<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        manifest: &Manifest<S::Disk>,
        request: &Claim,
    ) -> Claimed {
        let genesis = match Genesis::decode(&request.genesis) {
            Ok(genesis) => genesis,
            Err(error) => {
                return Claimed::NotAGenesis {
                    reason: error.to_string(),
                };
            }
        };
        let cluster = genesis.cluster_id();
        if let Some((cluster, name)) = conflict_in_manifest(manifest, cluster) {
            return Claimed::OtherCluster { cluster, name };
        }
        let incarnation = context.facts.incarnation;
        if genesis.member(incarnation).is_none() {
            return Claimed::NotMe { incarnation };
        }
        if let Some(rival) = self.other_reservation(context, cluster) {
            return Claimed::Busy {
                cluster: rival.cluster,
                name: rival.name.clone(),
            };
        }
        let hold_ns = u64::from(request.hold_ms) * 1_000_000;
        self.reservation = (hold_ns > 0).then(|| Reservation {
            cluster,
            name: genesis.name().to_owned(),
            until_ns: context.now_ns + hold_ns,
        });
        Claimed::Yours
    }

    /// Gives a blank node the incarnation `new`. Fails with `NOT_READY` until that is on disk.
    ///
    /// A copy of a directory that was blank at the time has the incarnation of the original, which may since have
    /// become a member. Under that incarnation, the copy could only pass for the member with all its votes forgotten.
    pub(crate) fn renew<S: Environment>(
        &self,
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        new: Incarnation,
    ) -> Result<NodeReplaced, Refusal> {
        if manifest.current().incarnation == new {
            return Ok(NodeReplaced::Renewed);
        }
        if let Some((cluster, name)) =
            self.conflicting_cluster(system.context, manifest, ClusterId::ZERO)
        {
            return Ok(NodeReplaced::OtherCluster { cluster, name });
        }
        manifest.try_write(system, |it| it.incarnation = new);
        Err(NOT_READY)
    }

    /// Returns the current reservation if it has not expired, and is for a cluster other than `cluster`.
    fn other_reservation<S: Environment>(
        &self,
        context: &ShardContext<S>,
        cluster: ClusterId,
    ) -> Option<&Reservation> {
        let rival = self.reservation.as_ref();
        rival.filter(|rival| rival.cluster != cluster && rival.until_ns > context.now_ns)
    }

    /// Returns the id and name of a cluster other than `cluster` that already has this node. Such a cluster is named in
    /// the manifest, is being formed, or holds a reservation.
    pub(super) fn conflicting_cluster<S: Environment>(
        &self,
        context: &ShardContext<S>,
        manifest: &Manifest<S::Disk>,
        cluster: ClusterId,
    ) -> Option<(ClusterId, String)> {
        let rival = self.other_reservation(context, cluster);
        let rival = rival.map(|rival| (rival.cluster, rival.name.clone()));
        conflict_in_manifest(manifest, cluster).or(rival)
    }

    /// Validates a bootstrap request, and starts to form the cluster. Returns the answer if it is known at once.
    ///
    /// Returns `None` if the request was queued, to be answered when the formation is durable. Also returns `None` if
    /// too many requests are queued, in which case this function has already sent a refusal.
    fn answer_or_queue<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: &mut Manifest<S::Disk>,
        to: Requester,
        genesis: &Genesis,
    ) -> Option<BootstrapAnswer> {
        let cluster = genesis.cluster_id();
        if let Some((cluster, name)) = conflict_in_manifest(manifest, cluster) {
            return Some(BootstrapAnswer::OtherCluster { cluster, name });
        }
        if !manifest.current().cluster.is_zero() {
            return Some(BootstrapAnswer::SameAttempt);
        }
        if let Some(rival) = self.other_reservation(context, cluster) {
            return Some(BootstrapAnswer::OtherCluster {
                cluster: rival.cluster,
                name: rival.name.clone(),
            });
        }
        // A write may be giving this node another incarnation.
        let (incarnation, is_writing) = (context.facts.incarnation, !manifest.can_write());
        if genesis.member(incarnation).is_none() {
            return Some(BootstrapAnswer::NotMe { incarnation });
        }
        if self.waiting_requests.len() >= WAITING_BOOTSTRAPS_MAX
            || (is_writing && manifest.forming().is_none())
        {
            context.refuse(
                to,
                ResponseHead::default(),
                &Refusal::Overloaded {
                    retry_after_ms: OVERLOADED_RETRY_MS,
                },
            );
            return None;
        }
        self.waiting_requests.push(to);
        if manifest.forming().is_none() {
            manifest.begin_forming(genesis.clone());
        }
        None
    }

    /// Answers all queued bootstrap requests. Called when the formation of the cluster is durable.
    pub(crate) fn answer_waiting<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for to in std::mem::take(&mut self.waiting_requests) {
            if context
                .send_answer::<Bootstrap>(to, &BootstrapAnswer::Formed)
                .is_err()
            {
                context.refuse(to, ResponseHead::default(), &Refusal::BadRequest);
            }
        }
    }
}

/// Returns the id and name of the cluster that this node belongs to or is forming, if that cluster differs from
/// `cluster`. Ignores reservations.
fn conflict_in_manifest<D: Disk>(
    manifest: &Manifest<D>,
    cluster: ClusterId,
) -> Option<(ClusterId, String)> {
    let (own, name) = if !manifest.current().cluster.is_zero() {
        (
            manifest.current().cluster,
            manifest.current().cluster_name.clone(),
        )
    } else {
        let forming = manifest.forming()?;
        (forming.cluster_id(), forming.name().to_owned())
    };
    (own != cluster).then_some((own, name))
}
