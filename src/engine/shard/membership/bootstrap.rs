//! A blank node becomes part of a cluster, or is reserved for one that is about to be formed.
//!
//! If two bootstraps want this node at the same time, only one may have it. So a bootstrap first claims all its nodes,
//! and forms the cluster only if every node has agreed. The other attempt then changes nothing anywhere.

use crate::limits::{OVERLOADED_RETRY_MS, WAITING_FOUNDERS_MAX};
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::NewReplica;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_types::ClusterId;
use margay_wire::admin::{Bootstrap, BootstrapAnswer, Claim, Claimed};
use margay_wire::client::ResponseHead;
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;

/// The attempt for which a blank node is reserved.
#[derive(Clone, Debug)]
pub(super) struct Reservation {
    pub(super) cluster: ClusterId,
    pub(super) name: String,
    pub(super) until_ns: u64,
}

impl<S: Seams> Shard<S> {
    /// Forms a cluster.
    pub(crate) fn on_bootstrap(&mut self, to: Requester, asked: &Bootstrap) -> Result<(), Refusal> {
        let answer = match Genesis::decode(&asked.genesis) {
            Err(error) => BootstrapAnswer::NotAGenesis {
                reason: error.to_string(),
            },
            Ok(genesis) => match self.bootstrap(to, &genesis) {
                Some(answer) => answer,
                None => return Ok(()),
            },
        };
        self.send_answer::<Bootstrap>(to, &answer)
    }

    /// Reserves this node for an attempt. Nothing is written to disk: the reservation ends after its time, or with the
    /// process.
    pub(crate) fn claim(&mut self, asked: &Claim) -> Claimed {
        let genesis = match Genesis::decode(&asked.genesis) {
            Ok(genesis) => genesis,
            Err(error) => {
                return Claimed::NotAGenesis {
                    reason: error.to_string(),
                };
            }
        };
        let cluster = genesis.cluster_id();
        if let Some((cluster, name)) = self.other_cluster(cluster) {
            return Claimed::OtherCluster { cluster, name };
        }
        let incarnation = self.facts.incarnation;
        if genesis.member(incarnation).is_none() {
            return Claimed::NotMe { incarnation };
        }
        if let Some(held) = self.kept_for_another(cluster) {
            return Claimed::Busy {
                cluster: held.cluster,
                name: held.name.clone(),
            };
        }
        let hold_ns = u64::from(asked.hold_ms) * 1_000_000;
        self.membership.claimed = (hold_ns > 0).then(|| Reservation {
            cluster,
            name: genesis.name().to_owned(),
            until_ns: self.context.now_ns + hold_ns,
        });
        Claimed::Yours
    }

    /// The attempt that this node is reserved for, if it is a different one.
    fn kept_for_another(&self, cluster: ClusterId) -> Option<&Reservation> {
        let held = self.membership.claimed.as_ref();
        held.filter(|held| held.cluster != cluster && held.until_ns > self.context.now_ns)
    }

    /// Another cluster that this node is becoming part of, or is reserved for.
    pub(super) fn wanted_elsewhere(&self, cluster: ClusterId) -> Option<(ClusterId, String)> {
        let held = self.kept_for_another(cluster);
        let held = held.map(|held| (held.cluster, held.name.clone()));
        self.other_cluster(cluster).or(held)
    }

    /// The cluster that this node belongs to or is joining, if it is a different one.
    fn other_cluster(&self, cluster: ClusterId) -> Option<(ClusterId, String)> {
        let (own, name) = if !self.membership.manifest.cluster.is_zero() {
            (
                self.membership.manifest.cluster,
                self.membership.manifest.cluster_name.clone(),
            )
        } else {
            let forming = self.membership.forming.as_ref()?;
            (forming.cluster_id(), forming.name().to_owned())
        };
        (own != cluster).then_some((own, name))
    }

    /// Forms a cluster. Returns `None` if the request was refused, or is answered later when everything is durable.
    fn bootstrap(&mut self, to: Requester, genesis: &Genesis) -> Option<BootstrapAnswer> {
        let cluster = genesis.cluster_id();
        if let Some((cluster, name)) = self.other_cluster(cluster) {
            return Some(BootstrapAnswer::OtherCluster { cluster, name });
        }
        if !self.membership.manifest.cluster.is_zero() {
            return Some(BootstrapAnswer::SameAttempt);
        }
        if let Some(held) = self.kept_for_another(cluster) {
            return Some(BootstrapAnswer::OtherCluster {
                cluster: held.cluster,
                name: held.name.clone(),
            });
        }
        let incarnation = self.facts.incarnation;
        if genesis.member(incarnation).is_none() {
            return Some(BootstrapAnswer::NotMe { incarnation });
        }
        if self.membership.pending.founders.len() >= WAITING_FOUNDERS_MAX {
            self.context.refuse(
                to,
                ResponseHead::default(),
                &Refusal::Overloaded {
                    retry_after_ms: OVERLOADED_RETRY_MS,
                },
            );
            return None;
        }
        self.membership.pending.founders.push(to);
        if self.membership.forming.is_none() {
            self.membership.forming = Some(genesis.clone());
            self.continue_bootstrap();
        }
        None
    }

    /// Appends the creation of group 0 to the log, once older binaries refuse this directory: they would not know the
    /// group's rules.
    pub(crate) fn continue_bootstrap(&mut self) {
        let Some(genesis) = &self.membership.forming else {
            return;
        };
        if !self.context.format.demand(genesis.rules()) {
            return;
        }
        let incarnation = self.facts.incarnation;
        let new_replica = NewReplica::of_genesis(genesis, incarnation, &self.context.registry);
        if let Some(new_replica) =
            new_replica.filter(|new_replica| !self.membership.pending.has(new_replica.group))
        {
            self.log_creation(new_replica);
        }
    }

    /// The formation is durable. Answers all requests that wait for it.
    pub(super) fn answer_founders(&mut self) {
        for to in std::mem::take(&mut self.membership.pending.founders) {
            if self
                .send_answer::<Bootstrap>(to, &BootstrapAnswer::Formed)
                .is_err()
            {
                self.context
                    .refuse(to, ResponseHead::default(), &Refusal::BadRequest);
            }
        }
    }
}
