//! Builds the status of a shard and of its node, which `margay status` and `margay health` show.
//!
//! A node may have thousands of replicas, so they are reported in pages, ordered by group id. Each shard returns its
//! own page. Shard 0 merges the shards' pages into one page for the node.

use crate::limits::{GROUPS_PER_STATUS_MAX, TICK_NS};
use crate::shard::control::SystemGroup;
use crate::shard::parts::links::gather_query::StatusPart;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::{Group, ShardContext};
use crate::shard::turn::shard::Shard;
use crate::storage::SpaceLevel;
use margay_raft::{Role, Standing};
use margay_types::Ticks;
use margay_wire::admin::{
    GroupStatus, HealthReason, MemberStatus, MemberType, ReplicaRole, ShardStatus, SpaceMark,
    Status, StatusRequest,
};

impl<S: Environment> Shard<S> {
    /// Returns the status of this shard, with one page of its replicas.
    pub(super) fn status_part(&mut self, request: &StatusRequest) -> StatusPart {
        let count_max = page_size(request);
        let mut page = self.groups.from(request.from_group);
        let groups: Vec<GroupStatus> = page
            .by_ref()
            .take(count_max)
            .map(|(_, group)| group_status(&self.context, group))
            .collect();
        let next_page_from = page.next().map(|(id, _)| id);
        drop(page);
        StatusPart {
            groups,
            next_page_from,
            shard: self.shard_status(),
            health: self.health_reasons(),
            known: self.known_groups(),
        }
    }

    /// Merges the statuses of the shards into the status of the node. `silent` has one health problem for each shard
    /// that did not answer.
    pub(super) fn merge_status(
        &mut self,
        request: &StatusRequest,
        parts: Vec<StatusPart>,
        silent: Vec<HealthReason>,
    ) -> Status {
        let known = parts.iter().flat_map(|part| part.known.iter().copied());
        let answered = parts.iter().map(|part| part.shard.shard).collect();
        let lost = self.membership.lost_replicas(
            &mut SystemGroup::of(&mut self.groups, &mut self.context),
            &known.collect(),
            &answered,
        );
        // `more_from` is the first group id of the next page. Take the lowest id that did not fit into its shard's
        // page. With a higher id, that group would appear on no page.
        let mut more_from = parts.iter().filter_map(|part| part.next_page_from).min();
        let (mut shards, mut groups, mut health) = (Vec::new(), Vec::new(), silent);
        for part in parts {
            shards.push(part.shard);
            groups.extend(part.groups);
            health.extend(part.health);
        }
        health.extend(lost);
        groups.sort_by_key(|status| status.group);
        groups.retain(|status| more_from.is_none_or(|next| status.group < next));
        if let Some(next) = groups.get(page_size(request)) {
            more_from = Some(next.group);
            groups.truncate(page_size(request));
        }
        let up_ns = self
            .context
            .clock
            .now_ns()
            .saturating_sub(self.health.started_ns);
        Status {
            version: self.context.facts.version.clone(),
            incarnation: self.context.facts.incarnation,
            boot_id: self.context.facts.boot_id,
            formation: self.manifest.formation(),
            address: self.context.facts.address.clone(),
            up_ms: up_ns / 1_000_000,
            shards,
            groups,
            more_from,
            health,
        }
    }

    fn shard_status(&self) -> ShardStatus {
        let leads = self
            .groups
            .values()
            .filter(|group| group.replica.is_leader());
        let (mut led, mut sessions) = (0_u32, 0_usize);
        for group in leads {
            led += 1;
            sessions += group.machine.host.session_count();
        }
        ShardStatus {
            shard: self.context.facts.shard,
            replicas: u32::try_from(self.groups.len()).unwrap_or(u32::MAX),
            leads: led,
            sessions: u32::try_from(sessions).unwrap_or(u32::MAX),
            connections: u32::try_from(self.context.attachments.connection_count())
                .unwrap_or(u32::MAX),
            hopped_requests: self.siblings.forwarded_requests(),
            requests: self.requests,
            turns: self.turns,
            space: match self.context.log.space_level() {
                SpaceLevel::Free => SpaceMark::Free,
                SpaceLevel::Soft => SpaceMark::Soft,
                SpaceLevel::Hard | SpaceLevel::Reserve => SpaceMark::Hard,
            },
            durability: self.context.facts.durability,
            io: self.context.facts.io.clone(),
        }
    }
}

/// Returns the status of this shard's replica of `group`.
fn group_status<S: Environment>(context: &ShardContext<S>, group: &Group) -> GroupStatus {
    let replica = &group.replica;
    let configuration = replica.configuration();
    let is_voter = configuration.is_voter(replica.number());
    let members = configuration.members().map(|member| {
        let known = replica
            .progress()
            .find(|progress| progress.number == member.number);
        MemberStatus {
            node: member.node,
            replica: member.number,
            member_type: if configuration.is_voter(member.number) {
                MemberType::Active
            } else {
                MemberType::Passive
            },
            match_index: known.map(|progress| progress.match_index),
            silent_ms: known.map(|progress| milliseconds(progress.silent)),
        }
    });
    GroupStatus {
        group: group.id(),
        replica: replica.number(),
        keyspace: group.identity.description().keyspace().to_owned(),
        shard: context.facts.shard,
        role: if group.machine.has_stopped() || replica.standing() != Standing::Intact {
            ReplicaRole::Inactive
        } else {
            reported_role(replica.role(), is_voter)
        },
        term: replica.term(),
        leader: group.routing().leader_node(),
        commit: replica.commit_index(),
        applied: group.machine.host.applied_index(),
        last: replica.last_index(),
        durable: replica.durable_index(),
        checkpoint: group.checkpoints.index(),
        sessions: u32::try_from(group.machine.host.session_count()).unwrap_or(u32::MAX),
        members: members.collect(),
        stopped: group
            .machine
            .state
            .stopped()
            .map(|it| match group.is_being_built() {
                true => it.message.clone(),
                false => format!("{:?} at index {}: {}", it.reason, it.index, it.message),
            }),
    }
}

/// Returns the maximum number of groups on one page.
fn page_size(request: &StatusRequest) -> usize {
    let wanted = usize::try_from(request.groups_max).unwrap_or(usize::MAX);
    wanted.min(GROUPS_PER_STATUS_MAX)
}

fn milliseconds(ticks: Ticks) -> u64 {
    u64::from(ticks.number()) * (TICK_NS / 1_000_000)
}

fn reported_role(role: Role, is_voter: bool) -> ReplicaRole {
    match role {
        Role::Follower if is_voter => ReplicaRole::Follower,
        Role::Follower => ReplicaRole::Passive,
        Role::PreCandidate => ReplicaRole::PreCandidate,
        Role::Candidate => ReplicaRole::Candidate,
        Role::Leader => ReplicaRole::Leader,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::GroupId;

    #[test]
    fn the_page_size_is_capped() {
        let request = |groups_max| StatusRequest {
            from_group: GroupId::SYSTEM,
            groups_max,
        };
        assert_eq!(page_size(&request(3)), 3);
        assert_eq!(page_size(&request(u32::MAX)), GROUPS_PER_STATUS_MAX);
    }
}
