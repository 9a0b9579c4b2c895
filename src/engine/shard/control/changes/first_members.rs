//! Chooses the nodes for the first members of the groups of a new keyspace.
//!
//! The leader of group 0 (the metadata group) makes this choice, because it knows which nodes are reachable. It writes
//! the members into the command that creates the keyspace.

use super::constraints::exclude_without_machine;
use super::layout::Layout;
use super::mirror::PlacementMirror;
use super::{DOWN_TICKS, PlacementDriver};
use crate::limits::{GROUPS_PER_KEYSPACE_MAX, REPLICAS_DEFAULT};
use crate::shard::control::changes::Changes;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::Environment;
use margay_raft::configuration::VOTERS_MAX;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::placement::KeyspacePlace;
use margay_wire::admin::system::CreateWithSettings;
use margay_wire::admin::{KeyspaceRefusal, NodeState};
use margay_wire::refusal::Refusal;

/// A pair of the number of voters that each group should eventually have, and the first members of each group.
pub(super) type FirstMembers = (u16, Vec<Vec<NodeId>>);

/// Chooses the members for `groups` new groups, whose ids start at `first`. Fails unless a majority of each group's
/// members is on reachable nodes. If `replicas` is 0, the default number is used, capped by the size of the cluster.
pub(super) fn first_members(
    mirror: &PlacementMirror,
    layout: &mut Layout,
    first: u32,
    groups: u32,
    replicas: u16,
) -> Result<FirstMembers, KeyspaceRefusal> {
    let node_count = layout.first_member_candidates().count();
    let live_count = layout
        .first_member_candidates()
        .filter(|it| layout.is_reachable(*it))
        .count();
    let max = node_count.min(VOTERS_MAX);
    let max = max.min((2 * live_count).saturating_sub(1).max(live_count));
    let (wanted, count) = match usize::from(replicas) {
        // The default is capped by the size of the cluster. But a cluster that has lost nodes should not get smaller
        // groups. So the size counts as at least the largest number of voters that an existing group should have. The
        // new groups may then start with too few replicas, and get the others later.
        0 => {
            let voter_counts = mirror
                .user_groups()
                .map(|it| usize::from(it.wanted.counts.0));
            let stays = |state| !matches!(state, NodeState::Gone | NodeState::Leaving);
            let staying_count = layout.nodes().filter(|(_, state)| stays(*state)).count();
            let size = voter_counts
                .max()
                .unwrap_or(0)
                .max(node_count)
                .max(staying_count);
            let wanted = size.min(usize::from(REPLICAS_DEFAULT));
            (wanted, wanted.min(node_count))
        }
        requested => (requested, requested),
    };
    let to_u16 = |count: usize| u16::try_from(count).unwrap_or(u16::MAX);
    if count == 0 || count > max {
        return Err(KeyspaceRefusal::BadReplicaCount { max: to_u16(max) });
    }
    let place = |placed_count: u32| {
        let nodes = layout.place(GroupId::new(first + placed_count), count);
        let nodes = nodes.filter(|nodes| layout.has_quorum(nodes));
        nodes.ok_or(KeyspaceRefusal::BadGroupCount { max: placed_count })
    };
    let members = (0..groups).map(place).collect::<Result<_, _>>()?;
    Ok((to_u16(wanted), members))
}

impl Changes {
    /// Builds the command that creates a new keyspace, by adding the members of its groups to `creation`, the user's
    /// request with its settings. The caller must propose the command at once, because this function assumes that the
    /// command gets the next log index.
    ///
    /// The inner error means that the keyspace cannot be placed as requested. The outer error means that this node
    /// cannot decide now.
    pub(crate) fn place_keyspace<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        creation: CreateWithSettings,
    ) -> Result<Result<KeyspacePlace, KeyspaceRefusal>, Refusal> {
        let (groups, replicas) = (creation.request.groups, creation.request.replicas);
        if groups == 0 || groups > GROUPS_PER_KEYSPACE_MAX {
            let max = GROUPS_PER_KEYSPACE_MAX;
            return Ok(Err(KeyspaceRefusal::BadGroupCount { max }));
        }
        let driver = PlacementDriver::current(&mut self.driver, system)?;
        driver.require_up_to_date(system)?;
        let mut layout = driver.constrained_layout(system.context, &self.offers);
        let (mut first, applied) = (driver.mirror.next_group(), driver.mirror.applied_index());
        driver.new_keyspaces.retain(|(index, _)| *index > applied);
        for nodes in driver.new_keyspaces.iter().flat_map(|(_, members)| members) {
            layout.add_group(GroupId::new(first), nodes);
            first += 1;
        }
        let mut with_machine = layout.clone();
        let ids: Vec<GroupId> = (first..first + groups).map(GroupId::new).collect();
        let (machine, version) = (
            creation.request.machine.as_str(),
            creation.request.machine_version,
        );
        exclude_without_machine(
            system.context,
            &self.offers,
            &mut with_machine,
            machine,
            version,
            &ids,
        );
        // If too few nodes have the keyspace's state machine, use other nodes too. Their replicas stay stopped until
        // the node gets a binary that has the machine.
        let place = |it| first_members(&driver.mirror, it, first, groups, replicas);
        let placed = place(&mut with_machine).or_else(|_| place(&mut layout));
        // A new leader of group 0 may not have heard from all nodes yet, and would wrongly avoid the silent ones. So
        // let the requester retry. That is unnecessary if the groups get a replica on every candidate node anyway.
        let is_new_leader = system.context.alarms.tick() < driver.created_tick + DOWN_TICKS;
        let uses_all_nodes = |(_, members): &FirstMembers| {
            members[0].len() == layout.first_member_candidates().count()
        };
        if is_new_leader
            && !layout
                .first_member_candidates()
                .all(|it| layout.is_reachable(it))
            && !placed.as_ref().is_ok_and(uses_all_nodes)
        {
            return Err(NOT_READY);
        }
        Ok(placed.map(|(replicas, members)| {
            let index = system.last_index().next();
            driver.new_keyspaces.push((index, members.clone()));
            let mut place = KeyspacePlace::new(creation, driver.mirror.ballot());
            (place.replicas, place.members) = (replicas, members);
            place
        }))
    }

    /// Returns the number of voters that a group should have, or `None` if the group does not exist.
    pub(crate) fn wanted_replicas<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        group: GroupId,
    ) -> Result<Option<u16>, Refusal> {
        let driver = PlacementDriver::current(&mut self.driver, system)?;
        Ok(driver.mirror.get(group).map(|it| it.wanted.counts.0))
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::Liveness;
    use super::super::samples::{Sample, members};
    use super::*;

    /// Placing each group on consecutive nodes, by its id, would use only 6 of each node's 14 shards.
    #[test]
    fn replicas_and_leaders_are_even_over_shards() {
        let mut sample = Sample::new(7, 14);
        sample.create_groups(980, 3).unwrap();
        assert_eq!(sample.load_range(), (30, 31));
        let leads = sample
            .mirror_and_layout()
            .1
            .loads()
            .into_iter()
            .map(|(_, leads)| leads);
        assert!(leads.clone().all(|it| (8..=12).contains(&it)), "{leads:?}");
    }

    #[test]
    fn a_node_with_more_shards_gets_more_replicas() {
        let mut sample = Sample::new(4, 2);
        sample.rows[0].shards = 4;
        sample.create_groups(200, 1).unwrap();
        let (least, most) = sample.load_range();
        assert!(least >= 19 && most <= 22, "{least} to {most}");
    }

    #[test]
    fn replicas_are_in_different_zones_before_they_are_even() {
        let mut sample = Sample::new(7, 2);
        sample.assign_zones(3);
        sample.create_groups(100, 3).unwrap();
        assert!(!sample.shares_zone());
    }

    #[test]
    fn nodes_that_are_down_or_draining_are_taken_last() {
        let mut sample = Sample::new(5, 1);
        sample.set_liveness(2, Liveness::Down);
        sample.set_state(4, NodeState::Draining);
        sample.create_groups(3, 3).unwrap();
        assert!((1..=3).all(|group| *sample.wanted(group) == members(&[1, 3, 5], &[])));
        sample.create_groups(1, 5).unwrap();
        sample.set_liveness(1, Liveness::Down);
        sample.set_liveness(3, Liveness::Down);
        let refused = KeyspaceRefusal::BadReplicaCount { max: 3 };
        assert_eq!(sample.create_groups(1, 4), Err(refused));
    }

    #[test]
    fn a_cluster_that_has_lost_nodes_fills_its_new_groups_up_later() {
        let mut sample = Sample::new(3, 1);
        sample.create_groups(1, 0).unwrap();
        sample.set_state(2, NodeState::Gone);
        sample.set_state(3, NodeState::Gone);
        sample.create_groups(1, 0).unwrap();
        assert_eq!(*sample.wanted(2), members(&[1], &[]));
        assert_eq!(sample.placements[2].wanted.counts, (3, 0));
        let refused = KeyspaceRefusal::BadReplicaCount { max: 1 };
        assert_eq!(sample.create_groups(1, 3), Err(refused));
    }

    #[test]
    fn nodes_that_are_joining_count_for_the_default_number_of_replicas() {
        let mut sample = Sample::new(3, 1);
        sample.set_state(2, NodeState::Joining);
        sample.set_state(3, NodeState::Joining);
        sample.create_groups(1, 0).unwrap();
        assert_eq!(sample.placements[1].wanted.counts, (3, 0));
    }

    #[test]
    fn no_group_has_more_than_seven_voters_and_no_shard_more_groups_than_fit() {
        let mut sample = Sample::new(9, 1);
        let refused = KeyspaceRefusal::BadReplicaCount { max: 7 };
        assert_eq!(sample.create_groups(1, 8), Err(refused));
        sample.shard_groups_max = 11;
        let refused = KeyspaceRefusal::BadGroupCount { max: 30 };
        assert_eq!(sample.create_groups(31, 3), Err(refused));
    }
}
