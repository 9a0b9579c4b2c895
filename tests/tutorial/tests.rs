//! The machine, without a cluster.

use crate::{Finish, Jobs, Limits, News, Status, StatusOf, Submit, Submitted, Want};
use margay_machine::SessionId;
use margay_machine::testing::{
    self, AppliedCommand, Drawn, Host, Invariants, Model, Past, Random, Workload,
};
use std::collections::BTreeMap;
use std::time::Duration;

fn job(id: u64, priority: u8) -> Submit {
    let task = "resize".to_owned();
    Submit { id, priority, task }
}

/// Asks for a job, and gives the command that finishes it.
fn take(host: &mut Host<Jobs>, worker: SessionId) -> Finish {
    host.call(worker, &Want);
    match host.events(worker)[..] {
        [News::Job { id, fence, .. }] => Finish { id, fence },
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn a_slow_worker_loses_its_job() {
    let mut host = Host::<Jobs>::new().rebuilding();
    let (sender, slow, quick) = (host.open(), host.open(), host.open());
    host.call(sender, &job(7, 0));
    let late = take(&mut host, slow);
    host.pass(Duration::from_secs(30));
    let in_time = take(&mut host, quick);
    assert!(!host.call(slow, &late));
    assert!(host.call(quick, &in_time));
    assert_eq!(host.events(sender), [News::Finished(7)]);
    assert_eq!(host.call(sender, &job(7, 0)), Submitted::Known);
}

#[test]
fn jobs_go_by_priority_and_the_queue_has_an_end() {
    let limits = Limits {
        length_max: 3,
        ..Limits::default()
    };
    let mut host = Host::<Jobs>::of(&limits);
    let session = host.open();
    for (id, priority) in [(1, 5), (2, 0), (3, 5)] {
        assert_eq!(host.call(session, &job(id, priority)), Submitted::Added);
    }
    assert_eq!(host.call(session, &job(4, 0)), Submitted::Full);
    assert_eq!([(); 3].map(|()| take(&mut host, session).id), [2, 1, 3]);
}

#[test]
fn the_jobs_of_many_sessions_that_end_at_once_come_back_in_slices() {
    let mut host = Host::<Jobs>::new();
    let (sender, workers) = (host.open(), [(); 25].map(|()| host.open()));
    for (id, worker) in (0..1_000).zip(workers.iter().cycle()) {
        host.call(sender, &job(id, 0));
        take(&mut host, *worker);
    }
    let waiting = |host: &mut Host<Jobs>| {
        let status = |id| host.query(sender, &StatusOf { id }, |it| it);
        let all = (0..1_000).map(status);
        all.filter(|it| *it == Some(Status::Waiting)).count()
    };
    workers.into_iter().for_each(|worker| host.close(worker));
    assert!(waiting(&mut host) <= 25 * 16);
    host.pass(Duration::from_millis(100));
    assert_eq!(waiting(&mut host), 1_000);
    assert!(host.timers().is_empty());
}

impl Workload for Jobs {
    const SESSIONS: Option<usize> = Some(3);

    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.below(2) {
            0 => Drawn::command(&Want),
            _ => Drawn::command(&job(random.below(8), 0)),
        }
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        match past.events().find(|_| random.below(8) == 0) {
            Some(News::Job { id, fence, .. }) => Drawn::command(&Finish { id, fence }),
            _ => Self::draw(random),
        }
    }

    fn model() -> Option<Box<dyn Model<Self>>> {
        Some(Box::new(NewestFences::default()))
    }
}

/// The fence of each job's newest lease.
#[derive(Default)]
struct NewestFences(BTreeMap<u64, u64>);

impl Model<Jobs> for NewestFences {
    fn on_event(&mut self, _: SessionId, news: News, _: &mut Invariants<'_>) {
        if let News::Job { id, fence, .. } = news {
            self.0.insert(id, fence);
        }
    }

    fn on_command(&mut self, command: &AppliedCommand<'_, Jobs>, rules: &mut Invariants<'_>) {
        if let Some((Finish { id, fence }, is_done)) = command.of() {
            let is_wrong = self.0.get(&id) != Some(&fence);
            rules.when("a wrong fence finishes nothing", is_wrong, !is_done);
        }
    }
}

#[test]
fn all_replicas_compute_the_same() {
    testing::check::<Jobs>(testing::seeds(100));
}

/// `check` prints this run if `Finish` does not compare the fence. The comments show what happens with that bug.
#[test]
fn a_wrong_fence_finishes_nothing() {
    testing::replay::<Jobs>(
        r#"
        open a                   // session 1
        command a 1:010006726573697a65 // Submit { id: 1, priority: 0, task: "resize" } -> Added
        command a 2:             // Want -> (); a gets Job { id: 1, fence: 3, task: "resize" }
        command a 3:0109         // Finish { id: 1, fence: 9 } -> true; a gets Finished(1)
    "#,
    );
}
