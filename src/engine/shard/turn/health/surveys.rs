//! Shard 0 asks the other shards of its node, and answers an operator or a client for all of them.

use super::kept::{logs_part, merge_logs};
use super::quorums::{merge_quorums, quorums_part};
use super::usage::{merge_usage, usage_part};
use crate::codes::Code;
use crate::limits::{OVERLOADED_RETRY_MS, SURVEY_TICKS, SURVEYS_MAX};
use crate::shard::control::{SystemGroup, cluster_map, upgrade};
use crate::shard::parts::links::crossing::Crossing;
use crate::shard::parts::links::question::{Part, Question};
use crate::shard::parts::reason::reason;
use crate::shard::parts::versions::Versions;
use crate::shard::parts::{Requester, Seams, SiblingMessage, Word};
use crate::shard::replica::ShardContext;
use crate::shard::turn::shard::Shard;
use margay_types::ShardId;
use margay_wire::admin::{
    CommandTimes, HealthReason, LogsRequest, QuorumsRequest, StatusRequest, TuningReport,
    TuningRequest, UsageRequest,
};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A question under way.
#[derive(Debug)]
pub(super) struct Survey {
    to: Vec<Requester>,
    pub(super) question: Question,
    pub(super) parts: BTreeMap<ShardId, Part>,
    /// The versions in force at the start. Each sibling learns them before it gets the question.
    versions: Rc<Versions>,
    until_ticks: u64,
}

impl Survey {
    /// One health reason for each of these shards that has not answered.
    pub(super) fn silent(&self, siblings: impl Iterator<Item = ShardId>) -> Vec<HealthReason> {
        let silent = siblings.filter(|shard| !self.parts.contains_key(shard));
        silent
            .map(|shard| reason(shard, Code::ShardSilent, None, SILENT.to_owned()))
            .collect()
    }
}

/// All questions under way.
#[derive(Debug)]
pub(super) struct Surveys {
    next: u64,
    open: BTreeMap<u64, Survey>,
    /// Questions that siblings have not answered, including those whose survey has ended.
    pub(super) asked: Crossing,
}

impl Default for Surveys {
    fn default() -> Self {
        Self {
            next: 0,
            open: BTreeMap::new(),
            asked: Crossing::new(SURVEYS_MAX),
        }
    }
}

impl Surveys {
    /// Starts a survey and returns its number.
    pub(crate) fn begin(&mut self, survey: Survey) -> Result<u64, Refusal> {
        if self.open.len() >= SURVEYS_MAX {
            return Err(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            });
        }
        let number = self.next;
        self.next += 1;
        self.open.insert(number, survey);
        Ok(number)
    }
}

/// The text of the health reason for a shard that does not answer.
const SILENT: &str = "no answer for a second: it hangs, or is still recovering its log";

impl<S: Seams> Shard<S> {
    /// Starts a survey whose answer goes to `to`.
    ///
    /// # Errors
    /// If too many surveys are under way.
    pub(crate) fn survey(&mut self, to: Requester, question: Question) -> Result<(), Refusal> {
        self.begin_survey(vec![to], question)
    }

    /// Starts one survey for many requesters. All of them are refused if too many surveys are under way.
    pub(crate) fn survey_for(&mut self, to: Vec<Requester>, question: Question) {
        let all = to.clone();
        if let Err(refusal) = self.begin_survey(to, question) {
            refuse_all(&mut self.context, &all, &refusal);
        }
    }

    fn begin_survey(&mut self, to: Vec<Requester>, question: Question) -> Result<(), Refusal> {
        let survey = self.health.surveys.begin(Survey {
            to,
            question,
            parts: BTreeMap::new(),
            versions: Rc::clone(&self.context.versions),
            until_ticks: self.context.alarms.tick() + SURVEY_TICKS,
        })?;
        for shard in self.context.siblings() {
            if self.health.surveys.asked.try_cross(shard, 1) {
                let word = Word::Asked { survey, question };
                self.context.send_sibling(shard, SiblingMessage(word));
            }
        }
        let own = self.part_of(&question);
        self.on_part(survey, self.context.facts.shard, own);
        Ok(())
    }

    /// This shard's answer to a question.
    pub(crate) fn part_of(&mut self, question: &Question) -> Part {
        match question {
            Question::Status(asked) => Part::Status(self.status_part(asked)),
            Question::Usage(_) => Part::Usage(Box::new(usage_part(&self.groups, &self.context))),
            Question::Times => Part::Times(self.context.meters.stages().times()),
            Question::Leaders => Part::Leaders(cluster_map::leader_hints(&self.groups)),
            Question::Behind => Part::Behind(upgrade::count_behind(&self.groups, &self.context)),
            Question::Quorums => Part::Quorums(quorums_part(
                &mut self.health.links,
                &self.groups,
                &self.context,
            )),
            Question::Logs => Part::Logs(Box::new(logs_part(
                &self.groups,
                &self.context,
                &self.space,
            ))),
        }
    }

    /// A sibling answered.
    pub(crate) fn on_told(&mut self, survey: u64, from: ShardId, part: Part) {
        self.health.surveys.asked.on_taken(from, 1);
        self.on_part(survey, from, part);
    }

    fn on_part(&mut self, survey: u64, from: ShardId, part: Part) {
        if let Some(open) = self.health.surveys.open.get_mut(&survey) {
            open.parts.insert(from, part);
            self.end_if_complete(survey);
        }
    }

    /// Ends the surveys whose time is up, with the answers that arrived.
    pub(crate) fn end_late_surveys(&mut self) {
        let now = self.context.alarms.tick();
        let late = self.health.surveys.open.iter();
        let late: Vec<u64> = late
            .filter(|(_, survey)| survey.until_ticks <= now)
            .map(|(number, _)| *number)
            .collect();
        late.into_iter().for_each(|number| self.end_survey(number));
    }

    fn end_if_complete(&mut self, number: u64) {
        let count = usize::from(self.context.facts.shard_count);
        let survey = self.health.surveys.open.get(&number);
        if survey.is_some_and(|survey| survey.parts.len() == count) {
            self.end_survey(number);
        }
    }

    fn end_survey(&mut self, number: u64) {
        let Some(survey) = self.health.surveys.open.remove(&number) else {
            return;
        };
        let silent = survey.silent(self.context.siblings());
        let to = survey.to[0];
        let parts = survey.parts.into_values();
        let answered = match survey.question {
            Question::Status(asked) => {
                let status =
                    self.merge_status(&asked, parts.filter_map(Part::status).collect(), silent);
                self.context.send_answer::<StatusRequest>(to, &status)
            }
            Question::Leaders => {
                let hints = parts.filter_map(Part::leaders).flatten().collect();
                let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
                cluster_map::map(system, &hints)
                    .and_then(|map| cluster_map::send_maps(system, &survey.to, map))
            }
            Question::Behind => {
                // A silent shard may still have replicas that are behind, so it counts as one.
                let silent = u32::try_from(silent.len()).unwrap_or(u32::MAX);
                let behind = parts
                    .filter_map(Part::behind)
                    .fold(silent, u32::saturating_add);
                // The answer names the versions of now, and a count from before a raise says nothing about those.
                let is_outdated = survey.versions != self.context.versions;
                let behind = behind.max(u32::from(is_outdated));
                upgrade::answer(&mut self.context, to, behind, Vec::new())
            }
            Question::Logs => {
                let logs = merge_logs(
                    &self.context,
                    parts.filter_map(Part::logs).map(|it| *it).collect(),
                );
                self.context.send_answer::<LogsRequest>(to, &logs)
            }
            Question::Usage(disk_room_bytes) => {
                let usage =
                    merge_usage(parts.filter_map(Part::usage).map(|it| *it), disk_room_bytes);
                self.context.send_answer::<UsageRequest>(to, &usage)
            }
            Question::Times => {
                let mut report = TuningReport::default();
                report.settings.clone_from(&self.context.facts.settings);
                report.times = parts
                    .filter_map(Part::times)
                    .fold(report.times, CommandTimes::plus);
                self.context.send_answer::<TuningRequest>(to, &report)
            }
            Question::Quorums => {
                let mut report = merge_quorums(parts.filter_map(Part::quorums));
                report.wanted = self.changes.wanted_voters();
                self.context.send_answer::<QuorumsRequest>(to, &report)
            }
        };
        if let Err(refusal) = answered {
            refuse_all(&mut self.context, &survey.to, &refusal);
        }
    }

    /// Answers the requests for the map that are ready. The shards are asked only once for the leaders, for all
    /// requests.
    pub(crate) fn answer_maps(&mut self) {
        let due = self.context.deferred.take_maps();
        if !due.is_empty() {
            self.survey_for(due, Question::Leaders);
        }
    }
}

fn refuse_all<S: Seams>(context: &mut ShardContext<S>, all: &[Requester], refusal: &Refusal) {
    for to in all {
        context.refuse(*to, ResponseHead::default(), refusal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::requests::requester::Purpose;

    fn survey() -> Survey {
        let connection = ConnectionId {
            shard: ShardId::FIRST,
            number: 1,
        };
        Survey {
            to: vec![Requester {
                connection,
                request: 1,
                purpose: Purpose::Output,
            }],
            question: Question::Leaders,
            parts: BTreeMap::new(),
            versions: Rc::default(),
            until_ticks: 1,
        }
    }

    #[test]
    fn an_operator_who_asks_without_end_finds_an_end() {
        let mut surveys = Surveys::default();
        assert!((0..SURVEYS_MAX).all(|_| surveys.begin(survey()).is_ok()));
        let refused = surveys.begin(survey());
        assert!(matches!(refused, Err(Refusal::Overloaded { .. })));
        surveys.open.pop_first();
        assert!(surveys.begin(survey()).is_ok());
    }

    #[test]
    fn a_shard_that_does_not_answer_is_a_reason() {
        let mut asked = survey();
        let [answers, hangs] = [1, 2].map(ShardId::new);
        asked.parts.insert(answers, Part::Behind(0));
        let silent = asked.silent([answers, hangs].into_iter());
        let reasons: Vec<_> = silent.iter().map(|it| (it.code, it.shard)).collect();
        assert_eq!(reasons, [(Code::ShardSilent.number(), Some(hangs))]);
    }

    #[test]
    fn a_shard_that_hangs_is_not_asked_without_end() {
        let mut surveys = Surveys::default();
        let hung = ShardId::new(1);
        assert!((0..SURVEYS_MAX).all(|_| surveys.asked.try_cross(hung, 1)));
        assert!(!surveys.asked.try_cross(hung, 1));
    }
}
