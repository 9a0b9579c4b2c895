//! A blank node becomes part of a cluster, or is reserved for one that is about to be formed.
//!
//! If two bootstraps want this node at the same time, only one may have it. So a bootstrap first claims all its nodes,
//! and forms the cluster only if every node has agreed. The other attempt then changes nothing anywhere.

use crate::limits::{OVERLOADED_RETRY_MS, WAITING_FOUNDERS_MAX};
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::ClusterId;
use margay_wire::admin::{Bootstrap, BootstrapAnswer, Claim, Claimed};
use margay_wire::client::ResponseHead;
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;

/// A blank node on its way into a cluster.
#[derive(Debug, Default)]
pub(crate) struct Founding {
    /// The attempt that this node is reserved for.
    claimed: Option<Reservation>,
    /// Operators that wait until the cluster is formed.
    founders: Vec<Requester>,
}

/// The attempt for which a blank node is reserved.
#[derive(Clone, Debug)]
struct Reservation {
    cluster: ClusterId,
    name: String,
    until_ns: u64,
}

impl Founding {
    /// This node joins a cluster. Until the manifest says so, nobody may form another cluster with it.
    pub(crate) fn reserve_for_joining(&mut self, cluster: ClusterId, name: String) {
        let until_ns = u64::MAX;
        self.claimed = Some(Reservation {
            cluster,
            name,
            until_ns,
        });
    }

    /// Forms a cluster. Returns whether this request has begun that: the shard then creates group 0.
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
            Ok(genesis) => match self.bootstrap(context, manifest, to, &genesis) {
                Some(answer) => answer,
                None => return Ok(!was_forming && manifest.forming().is_some()),
            },
        };
        context.send_answer::<Bootstrap>(to, &answer)?;
        Ok(false)
    }

    /// Reserves this node for an attempt. Nothing is written to disk: the reservation ends after its time, or with the
    /// process.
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
        if let Some((cluster, name)) = other_cluster(manifest, cluster) {
            return Claimed::OtherCluster { cluster, name };
        }
        let incarnation = context.facts.incarnation;
        if genesis.member(incarnation).is_none() {
            return Claimed::NotMe { incarnation };
        }
        if let Some(held) = self.other_reservation(context, cluster) {
            return Claimed::Busy {
                cluster: held.cluster,
                name: held.name.clone(),
            };
        }
        let hold_ns = u64::from(request.hold_ms) * 1_000_000;
        self.claimed = (hold_ns > 0).then(|| Reservation {
            cluster,
            name: genesis.name().to_owned(),
            until_ns: context.now_ns + hold_ns,
        });
        Claimed::Yours
    }

    /// The attempt that this node is reserved for, if it is a different one.
    fn other_reservation<S: Environment>(
        &self,
        context: &ShardContext<S>,
        cluster: ClusterId,
    ) -> Option<&Reservation> {
        let held = self.claimed.as_ref();
        held.filter(|held| held.cluster != cluster && held.until_ns > context.now_ns)
    }

    /// Another cluster that this node is becoming part of, or is reserved for.
    pub(super) fn conflicting_cluster<S: Environment>(
        &self,
        context: &ShardContext<S>,
        manifest: &Manifest<S::Disk>,
        cluster: ClusterId,
    ) -> Option<(ClusterId, String)> {
        let held = self.other_reservation(context, cluster);
        let held = held.map(|held| (held.cluster, held.name.clone()));
        other_cluster(manifest, cluster).or(held)
    }

    /// Forms a cluster. Returns `None` if the request was refused, or is answered later when everything is durable.
    fn bootstrap<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: &mut Manifest<S::Disk>,
        to: Requester,
        genesis: &Genesis,
    ) -> Option<BootstrapAnswer> {
        let cluster = genesis.cluster_id();
        if let Some((cluster, name)) = other_cluster(manifest, cluster) {
            return Some(BootstrapAnswer::OtherCluster { cluster, name });
        }
        if !manifest.current().cluster.is_zero() {
            return Some(BootstrapAnswer::SameAttempt);
        }
        if let Some(held) = self.other_reservation(context, cluster) {
            return Some(BootstrapAnswer::OtherCluster {
                cluster: held.cluster,
                name: held.name.clone(),
            });
        }
        let incarnation = context.facts.incarnation;
        if genesis.member(incarnation).is_none() {
            return Some(BootstrapAnswer::NotMe { incarnation });
        }
        if self.founders.len() >= WAITING_FOUNDERS_MAX {
            context.refuse(
                to,
                ResponseHead::default(),
                &Refusal::Overloaded {
                    retry_after_ms: OVERLOADED_RETRY_MS,
                },
            );
            return None;
        }
        self.founders.push(to);
        if manifest.forming().is_none() {
            manifest.begin_forming(genesis.clone());
        }
        None
    }

    /// The formation is durable. Answers all requests that wait for it.
    pub(crate) fn answer_founders<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for to in std::mem::take(&mut self.founders) {
            if context
                .send_answer::<Bootstrap>(to, &BootstrapAnswer::Formed)
                .is_err()
            {
                context.refuse(to, ResponseHead::default(), &Refusal::BadRequest);
            }
        }
    }
}

/// The cluster that this node belongs to or is joining, if it is a different one.
fn other_cluster<D: Disk>(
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
