//! The state of the queue, and its rules.

use crate::{Finish, Length, Limits, News, Status, StatusOf, Submit, Submitted, Want};
use margay_machine::{
    Answer, Apply, Commit, Context, Machine, Residual, SessionChange, SessionId, TimerKey, View,
    operations, shared,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const TASK_BYTES_MAX: usize = 1_000;
/// Finished jobs whose ids are still known.
const FINISHED_MAX: usize = 100_000;
/// Jobs of an ended session that one callback puts back.
const RETURNED_AT_ONCE: usize = 16;

/// The kind of the timers at which the lease of a job ends.
const LEASE: u64 = 1;
/// The kind of the timers at which the jobs of an ended session are put back.
const RETURN: u64 = 2;

/// The machine.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Jobs {
    limits: Limits,
    jobs: shared::Map<u64, Job>,              // by id, until finished
    waiting: shared::Map<(u8, u64), u64>,     // ids, by priority and age
    idle: shared::Map<SessionId, ()>,         // workers that want a job
    taken: shared::Map<(SessionId, u64), ()>, // worker and id
    finished: shared::Map<u64, ()>,           // ids
    finished_by_age: shared::Map<u64, u64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Job {
    place: (u8, u64),
    task: String,
    sender: Option<SessionId>,
    lease: Option<(SessionId, u64)>, // worker and fence
}

operations! { Jobs {
    described by margay_json;
    command 1 Submit;
    command 2 Want;
    command 3 Finish;
    query 1 Length;
    query 2 StatusOf;
    residual
} }

impl Apply<Submit> for Jobs {
    type Output = Submitted;

    fn apply(&mut self, commit: Commit<Submit>, context: &mut Context<Self>) -> Submitted {
        let Submit { id, priority, task } = commit.command;
        if self.jobs.contains_key(&id) || self.finished.contains_key(&id) {
            return Submitted::Known;
        } else if self.jobs.len() >= self.limits.length_max as usize {
            return Submitted::Full;
        } else if task.len() > TASK_BYTES_MAX {
            return Submitted::TooLong;
        }
        let job = Job {
            place: (priority, context.serial()),
            task,
            sender: commit.session,
            lease: None,
        };
        self.waiting.insert(job.place, id);
        self.jobs.insert(id, job);
        self.hand_out(context);
        Submitted::Added
    }
}

impl Apply<Want> for Jobs {
    type Output = ();

    fn apply(&mut self, commit: Commit<Want>, context: &mut Context<Self>) {
        if let Some(worker) = commit.session {
            self.idle.insert(worker, ());
            self.hand_out(context);
        }
    }
}

impl Apply<Finish> for Jobs {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Finish>, context: &mut Context<Self>) -> bool {
        let Finish { id, fence } = commit.command;
        let lease = self.jobs.get(&id).and_then(|job| job.lease);
        let Some((worker, _)) = lease.filter(|lease| lease.1 == fence) else {
            return false;
        };
        context.cancel((LEASE, id));
        self.taken.remove(&(worker, id));
        let sender = self.jobs.take(&id).and_then(|job| job.sender);
        if let Some(sender) = sender.filter(|sender| context.is_open(*sender)) {
            let _ = context.publish(sender, &News::Finished(id));
        }
        self.finished.insert(id, ());
        self.finished_by_age.insert(context.serial(), id);
        if self.finished.len() > FINISHED_MAX
            && let Some((_, oldest)) = self.finished_by_age.pop_first()
        {
            self.finished.remove(&oldest);
        }
        true
    }
}

impl Jobs {
    /// Gives the first waiting job to an idle worker, if there are both.
    fn hand_out(&mut self, context: &mut Context<Self>) {
        if !self.waiting.is_empty()
            && let Some((worker, ())) = self.idle.pop_first()
            && let Some((_, id)) = self.waiting.pop_first()
            && let Some(job) = self.jobs.get_mut(&id)
        {
            let (fence, task) = (context.serial(), job.task.clone());
            job.lease = Some((worker, fence));
            self.taken.insert((worker, id), ());
            let lease = Duration::from_secs(self.limits.lease_seconds.into());
            let _ = context.schedule((LEASE, id), lease, None);
            let _ = context.publish(worker, &News::Job { id, fence, task });
        }
    }

    fn put_back(&mut self, id: u64, context: &mut Context<Self>) {
        if let Some(job) = self.jobs.get_mut(&id)
            && let Some((worker, _)) = job.lease.take()
        {
            context.cancel((LEASE, id));
            self.taken.remove(&(worker, id));
            self.waiting.insert(job.place, id);
            self.hand_out(context);
        }
    }

    fn jobs_of(&self, worker: SessionId) -> impl Iterator<Item = u64> {
        let taken = self.taken.range((worker, 0)..=(worker, u64::MAX));
        taken.map(|((_, id), ())| *id)
    }

    fn return_later(&self, worker: SessionId, context: &mut Context<Self>) {
        if self.jobs_of(worker).next().is_some() {
            let _ = context.schedule((RETURN, worker.number()), Duration::ZERO, None);
        }
    }
}

impl Machine for Jobs {
    type Options = Limits;
    type Event = News;
    const NAME: Option<&str> = Some("jobs");

    fn new(limits: Limits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    fn on_session(&mut self, id: SessionId, change: SessionChange, context: &mut Context<Self>) {
        if change != SessionChange::Opened {
            self.idle.remove(&id);
            self.return_later(id, context);
        }
    }

    fn on_timer(&mut self, (kind, number): TimerKey, context: &mut Context<Self>) {
        if kind == LEASE {
            return self.put_back(number, context);
        }
        let worker = SessionId::new(number);
        for id in Vec::from_iter(self.jobs_of(worker).take(RETURNED_AT_ONCE)) {
            self.put_back(id, context);
        }
        self.return_later(worker, context);
    }
}

impl Answer<Length> for Jobs {
    type Output<'a> = u64;

    fn answer(&self, _: Length, _: &View) -> u64 {
        self.jobs.len() as u64
    }
}

impl Answer<StatusOf> for Jobs {
    type Output<'a> = Option<Status>;

    fn answer(&self, StatusOf { id }: StatusOf, _: &View) -> Option<Status> {
        match self.jobs.get(&id) {
            Some(Job { lease: None, .. }) => Some(Status::Waiting),
            Some(_) => Some(Status::Taken),
            None => self.finished.get(&id).map(|()| Status::Finished),
        }
    }
}

impl Residual for Jobs {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore(_: Limits, frozen: Self) -> Self {
        frozen
    }
}
