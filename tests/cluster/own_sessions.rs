//! Sessions of the program's own, with threads and on Tokio: how they stand, and how they end.

use crate::harness::{Cluster, Node, PATIENCE, Wire, eventually, replica};
use core::assert_matches;
use margay_client::resources::lock::Locks;
use margay_client::resources::map::{Get, Map, Put};
use margay_client::{
    Client, ClientError, ClientState, EventError, Fate, Options, QueryLevel, Refusal, SessionState,
    sync,
};
use margay_types::GroupId;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

const GROUP: GroupId = GroupId::new(2);
const PUT: Put<'_> = Put {
    key: b"key",
    value: b"value",
};
/// No session expires in a test with this timeout.
const LONG_MS: u32 = 300_000;

/// A cluster of one node, with a client of each kind.
struct Scene {
    threads: sync::Client,
    tasks: Client,
    /// Runs on a thread of its own, so the client's task goes on while the test waits for other things.
    runtime: Handle,
    _end_of_runtime: oneshot::Sender<()>,
    cluster: Cluster,
}

impl Scene {
    fn new(cluster: Cluster, session_timeout_ms: u32) -> Self {
        let endpoint = cluster.nodes[0].address();
        cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &endpoint]);
        for name in ["other", "kv"] {
            cluster.succeeds(&["keyspace", "create", name, "--machine", "map"]);
        }
        let driven = Builder::new_current_thread().enable_all().build();
        let (driven, (end, ended)) = (driven.expect("a runtime"), oneshot::channel());
        let runtime = driven.handle().clone();
        std::thread::spawn(move || driven.block_on(ended));
        let options = Options {
            session_timeout_ms,
            ..Options::default()
        };
        let tasks = runtime.block_on(Client::connect_with(&endpoint, options, PATIENCE));
        Self {
            threads: sync::Client::connect_with(&endpoint, options, PATIENCE).expect("it runs"),
            tasks: tasks.expect("it runs"),
            runtime,
            _end_of_runtime: end,
            cluster,
        }
    }

    fn node(&self) -> &Node {
        &self.cluster.nodes[0]
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        let bounded = async { tokio::time::timeout(PATIENCE, future).await };
        self.runtime.block_on(bounded).expect("it ends in time")
    }

    fn open(&self) -> (sync::OwnSession<Map>, margay_client::OwnSession<Map>) {
        let threads = self.threads.session("kv").and_then(|kv| kv.open());
        let tasks = self.wait(async { self.tasks.session("kv").await?.open().await });
        (threads.expect("it opens"), tasks.expect("it opens"))
    }

    fn await_sessions(&self, count: u32) {
        eventually("so many sessions", || {
            let sessions = replica(self.node(), GROUP)?.sessions;
            let is_it = sessions == count;
            is_it.ok_or(sessions.to_string())
        });
    }
}

#[test]
fn a_session_that_is_cut_off_is_suspended_before_it_expires_and_never_opens_again() {
    let Some(wire) = Wire::lay() else { return };
    let mut cluster = Cluster::blank(0);
    let mut node = cluster.stranger_at("n1", wire.there());
    node.start_through(wire.inside());
    node.start();
    cluster.nodes.push(node);
    let scene = Scene::new(cluster, 3_000);
    let (threads, tasks) = scene.open();
    let mut of_threads = threads.events().unwrap();
    let mut of_tasks = scene.wait(tasks.events()).unwrap();
    assert_eq!([threads.state(), tasks.state()], [SessionState::Open; 2]);
    wire.cut();
    wire.beyond(|| {
        eventually("both have expired", || {
            // The group is asked first, so a session that is open afterwards must have been in it.
            let kept = replica(scene.node(), GROUP)?.sessions as usize;
            let states = [threads.state(), tasks.state()];
            let open = states.iter().filter(|it| **it == SessionState::Open);
            assert!(open.count() <= kept, "{states:?}, but {kept} are left");
            (kept == 0).ok_or(kept.to_string())
        });
    });
    let suspended = Err(EventError::Suspended);
    assert_eq!(of_threads.next_within(PATIENCE), suspended);
    assert_eq!(scene.wait(of_tasks.next()), Some(suspended));
    let states = [threads.state(), tasks.state()];
    assert_eq!(states, [SessionState::Suspended; 2], "nobody has told them");
    let (up, down) = (ClientState::Connected, ClientState::Suspended);
    assert_eq!(scene.threads.changed(up, PATIENCE), down);
    assert_eq!(scene.wait(scene.tasks.changed(up)), down);
    wire.mend();
    assert_eq!(scene.threads.changed(down, PATIENCE), up);
    assert_eq!(scene.wait(scene.tasks.changed(down)), up);
    let why = Refusal::SessionExpired;
    assert_eq!(threads.ended(PATIENCE), Some(why));
    assert_eq!(scene.wait(tasks.ended()), why);
    let ended = Err(EventError::SessionEnded(why));
    assert_eq!(of_threads.next_within(PATIENCE), ended);
    assert_eq!(scene.wait(of_tasks.next()), Some(ended));
    let (get, level) = (Get { key: b"key" }, QueryLevel::Causal);
    for error in [
        threads.call(&PUT).err(),
        threads.ask(&get, level).err(),
        threads.events().err(),
        threads.submit(&PUT).err(),
        scene.wait(tasks.call(&PUT)).err(),
        scene.wait(tasks.ask(&get, level)).err(),
        scene.wait(tasks.events()).err(),
        scene.wait(async { tasks.submit(&PUT).await }).err(),
    ] {
        assert_eq!(error, Some(ClientError::Refused(why)));
    }
    assert_eq!(replica(scene.node(), GROUP).unwrap().sessions, 0);
}

#[test]
fn a_session_is_closed_with_its_last_handle_or_with_the_future_that_opens_it() {
    let scene = Scene::new(Cluster::blank(1), LONG_MS);
    let both = scene.open();
    let clones = both.clone();
    drop(both);
    assert!(clones.0.call(&PUT).is_ok() && scene.wait(clones.1.call(&PUT)).is_ok());
    scene.await_sessions(2);
    drop(clones);
    scene.await_sessions(0);
    let kv = scene.wait(scene.tasks.session::<Map>("kv")).unwrap();
    scene.node().pause();
    scene.wait(async {
        let mut opening = Box::pin(kv.open());
        let polled = (opening.as_mut()).poll(&mut Context::from_waker(Waker::noop()));
        assert!(polled.is_pending());
        // The request is in the socket by then.
        tokio::time::sleep(Duration::from_millis(100)).await;
    });
    let hasty = scene.threads.within(Duration::from_millis(100));
    let late = hasty.session::<Map>("kv").and_then(|kv| kv.open());
    assert_eq!(late.err(), Some(ClientError::TimedOut));
    scene.node().resume();
    // These follow the two that nobody waits for.
    let (threads, tasks) = scene.open();
    scene.await_sessions(2);
    scene.threads.clone().close().unwrap();
    scene.wait(scene.tasks.clone().close()).unwrap();
    scene.await_sessions(0);
    let closed = Refusal::SessionClosed;
    assert_eq!(threads.ended(PATIENCE), Some(closed));
    assert_eq!(scene.wait(tasks.ended()), closed);
    let (up, over) = (ClientState::Connected, ClientState::Closed);
    assert_eq!(scene.threads.changed(up, PATIENCE), over);
    assert_eq!(scene.wait(scene.tasks.changed(up)), over);
}

#[test]
fn a_command_whose_time_ran_out_is_awaited_on_and_applied_once() {
    let scene = Scene::new(Cluster::blank(1), LONG_MS);
    let (threads, tasks) = scene.open();
    let short = Duration::from_millis(300);
    scene.node().pause();
    let mut first = threads.within(short).submit(&PUT).unwrap();
    let other = Put {
        key: b"other",
        ..PUT
    };
    let mut second = tasks.within(short).submit(&other);
    for fate in [first.wait(PATIENCE), scene.wait(second.next_fate())] {
        assert_matches!(fate, Fate::UnderWay(_));
    }
    scene.node().resume();
    for fate in [first.wait(PATIENCE), scene.wait(second.next_fate())] {
        let is_first = matches!(fate, Fate::Done(Ok(it)) if it.replaced.is_none());
        assert!(is_first, "{fate:?}");
    }
}

#[test]
fn a_session_ends_with_its_keyspace() {
    let scene = Scene::new(Cluster::blank(1), LONG_MS);
    let (threads, tasks) = scene.open();
    scene
        .cluster
        .succeeds(&["keyspace", "delete", "kv", "--yes"]);
    assert_eq!(threads.ended(PATIENCE), Some(Refusal::NotFound));
    assert_eq!(scene.wait(tasks.ended()), Refusal::NotFound);
}

#[test]
fn a_keyspace_of_another_machine_is_refused_and_keeps_its_data() {
    let scene = Scene::new(Cluster::blank(1), LONG_MS);
    scene.cluster.succeeds(&["kv", "put", "kv", "key", "kept"]);
    for error in [
        scene.threads.keyspace::<Locks>("kv").err(),
        scene.threads.session::<Locks>("kv").err(),
        scene.wait(scene.tasks.keyspace::<Locks>("kv")).err(),
        scene.wait(scene.tasks.session::<Locks>("kv")).err(),
    ] {
        let said = error.expect("it is refused").to_string();
        assert!(said.contains("\"kv\" has another machine"), "{said}");
    }
    let got = scene.cluster.succeeds(&["kv", "get", "kv", "key"]);
    assert_eq!(got.trim(), "kept");
}
