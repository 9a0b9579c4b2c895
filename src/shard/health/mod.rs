//! The problems of this shard, in texts that name the group, the range and the member.

mod hung_disk;
mod laggards;
mod news;
mod reason;
mod slow_machine;
mod space_forecast;
mod status;
mod surveys;

use crate::codes::Code;
use crate::shard::group::Hosted;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::Room;
use margay_types::{GroupId, Index, ShardId};
use margay_wire::admin::HealthReason;
use margay_wire::admin::system::{Creation, Creations};
use reason::{HOLDERS_NAMED_MAX, reason};
use std::collections::BTreeSet;
use std::rc::Rc;

pub(crate) use hung_disk::DiskWatch;
pub(crate) use laggards::Laggards;
pub use news::News;
pub(crate) use news::Newsroom;
pub(crate) use slow_machine::{BUDGET_NS, Overruns, SLOW_APPLY_NS, SlowMachine};
pub(crate) use space_forecast::RoomLeft;
pub(crate) use surveys::Surveys;

impl<S: Seams> Shard<S> {
    /// All problems of this shard. Empty if there are none.
    pub(crate) fn health(&mut self) -> Vec<HealthReason> {
        let mut reasons: Vec<HealthReason> = Vec::new();
        let own = self.facts.shard;
        let stopped = self.groups.iter().filter_map(|(group, hosted)| {
            let stopped = hosted.stopped.as_ref()?;
            Some(News::of_stopped(group, stopped))
        });
        let now_ns = self.means.now_ns;
        let slow = self.groups.values();
        let slow = slow.filter_map(|hosted| hosted.slow.as_ref()?.reason(now_ns).cloned());
        let damaged = self.damaged.iter().map(News::of_damaged);
        let barred = self.origins.barred.clone().map(News::of_other_history);
        let others = self.groups.iter().flat_map(|(group, hosted)| {
            let kin = &hosted.kin;
            let aside = kin.is_aside().then(|| News::of_aside(group));
            let others = kin.others().iter();
            aside
                .into_iter()
                .chain(others.map(move |other| News::of_other_group(group, kin.stamp(), *other)))
        });
        let damaged = damaged.chain(barred).chain(others);
        let forgot = self.groups.values();
        let forgot = forgot.filter_map(|hosted| hosted.news_of_standing());
        for news in damaged.chain(stopped).chain(slow).chain(forgot) {
            reasons.push(reason(own, news.code, news.group, news.text));
        }
        if self.stop_by_ticks.is_some() {
            reasons.push(reason(own, Code::NodeStopping, None, String::new()));
        }
        reasons.extend(self.little_space().or_else(|| self.room_left_reason()));
        reasons.extend(self.laggard_reasons());
        for (group, hosted) in self.groups.iter() {
            let text = hosted.replacement_in_words();
            reasons.extend(text.map(|text| reason(own, Code::ReplicaReplaced, Some(group), text)));
        }
        reasons
    }

    /// Why the log has no room: the groups that hold its oldest segment, and the member that each of them waits for.
    /// While a group is damaged, no segment is freed, whatever the other groups need.
    pub(crate) fn little_space(&self) -> Option<HealthReason> {
        let mark = match self.means.log.room() {
            Room::Free => return None,
            Room::Soft => "ordinary commands are refused",
            Room::Hard => "appends are refused",
            Room::Reserve => "only the reserve is left",
        };
        let holders = self.means.log.oldest_holders();
        let damaged = self.damaged.iter().map(|damaged| damaged.group);
        let damaged = damaged
            .take(HOLDERS_NAMED_MAX)
            .map(|group| format!("group {group}, which is damaged"));
        let holding = holders.iter().take(HOLDERS_NAMED_MAX).map(|group| {
            match self.groups.get(group).and_then(|hosted| laggard(hosted)) {
                Some(member) => format!("group {group} ({member})"),
                None => format!("group {group}"),
            }
        });
        let holding: Vec<String> = damaged.chain(holding).collect();
        let used = self.means.log.used_bytes() >> 20;
        let text = format!(
            "{mark}; the log uses {used} MiB; its oldest segment is still needed by {}",
            holding.join(", ")
        );
        Some(reason(self.facts.shard, Code::LittleSpace, None, text))
    }

    /// Whether the log has a damaged replica of this group, which takes no part in it.
    pub(crate) fn is_damaged(&self, group: GroupId) -> bool {
        self.damaged.iter().any(|damaged| damaged.group == group)
    }

    /// Every group that has a replica on this shard: intact, damaged or being born.
    pub(crate) fn known_groups(&self) -> Vec<GroupId> {
        let damaged = self.damaged.iter().map(|damaged| damaged.group);
        let whole = self.groups.keys();
        whole.chain(damaged).collect()
    }

    /// The groups that live on this node according to group 0, each with the entry that created it. The result is
    /// cached, because every page of a status needs it and the list of all creations is long. It is read again after
    /// group 0 has applied an entry.
    fn created_here(&mut self) -> Rc<[(GroupId, Index)]> {
        let Ok((hosted, _)) = self.enter_system() else {
            return Rc::default();
        };
        let applied = hosted.host.applied_index();
        if self.created_here.0 != applied {
            let node = self.means.node;
            let list = self.ask_system(&Creations { above: Index::ZERO });
            let Ok(list) = list else { return Rc::default() };
            let is_here = |creation: &Creation| creation.members.iter().any(|it| it.node == node);
            let here = list.creations.into_iter().filter(is_here);
            let here = here.map(|creation| (creation.group, creation.created));
            self.created_here = (applied, here.collect());
        }
        Rc::clone(&self.created_here.1)
    }

    /// Groups that live on this node according to group 0, but are unknown to their shard. Only the shards in
    /// `answered` are checked.
    pub(crate) fn lost_replicas(
        &mut self,
        known: &BTreeSet<GroupId>,
        answered: &BTreeSet<ShardId>,
    ) -> Vec<HealthReason> {
        let created_up_to = self.manifest.created_up_to;
        let here = self.created_here();
        let missing = here.iter().filter(|(group, created)| {
            *created <= created_up_to
                && answered.contains(&self.home_of(*group))
                && !known.contains(group)
                && !self.births.has(*group)
        });
        missing
            .map(|(group, _)| {
                let text = "its records are lost; keep the other members running".to_owned();
                reason(self.home_of(*group), Code::LostReplica, Some(*group), text)
            })
            .collect()
    }
}

/// The member that is furthest behind. Known only if this replica leads.
fn laggard(hosted: &Hosted) -> Option<String> {
    let least = hosted
        .replica
        .progress()
        .min_by_key(|member| member.match_index)?;
    let node = hosted.node_of(least.number)?;
    let behind = hosted.replica.last_index().since(least.match_index);
    (behind > 0).then(|| format!("node {node} is {behind} entries behind"))
}

impl<S: Seams> Shard<S> {
    /// Takes the events since the last call, for the node's log.
    pub fn take_news(&mut self) -> Vec<News> {
        std::mem::take(&mut self.means.news.lines)
    }
}
