//! An author's own machine on real nodes: it publishes events, panics and is skipped, and gets a new version.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

mod types;

use core::assert_matches;
use margay::testing::Cluster;
use margay_client::{ClientError, EventError, Options, Refusal, sync};
use margay_machine::{
    Apply, Commit, Context, Decode, DecodeError, Machine, Residual, TimerKey, operations,
};
use margay_resources::lock::Locks;
use margay_resources::map::Map;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Add(u64);

/// Publishes the sum now, and after 50 ms divided by this number.
#[derive(Serialize, Deserialize)]
struct Share(u64);

#[derive(Serialize, Deserialize)]
struct Reset;

/// Panics in the process with this id only.
#[derive(Serialize, Deserialize)]
struct Break(u32);

/// The first version, as the old binary has it. Its option is a factor.
struct Old {
    factor: u64,
    sum: u64,
}
operations! { Old { command 1 Add; residual } }

impl Machine for Old {
    type Options = Option<u64>;
    type Event = u64;

    fn new(factor: Option<u64>) -> Self {
        Self::restore(factor, 0)
    }
}

impl Apply<Add> for Old {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Add>, _: &mut Context<Self>) -> u64 {
        self.sum += commit.command.0 * self.factor;
        self.sum
    }
}

impl Residual for Old {
    type Frozen = u64;

    fn freeze(&self) -> u64 {
        self.sum
    }

    fn restore(factor: Option<u64>, sum: u64) -> Self {
        Self {
            factor: factor.unwrap_or(1),
            sum,
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct NewOptions {
    factor: Option<u64>,
    fee: u64,
}

/// The second version has new commands and a new option, which changes the effect of `Add`.
struct Sum {
    options: NewOptions,
    sum: u64,
}
operations! { Sum { command 1 Add; command 2 Reset; command 3 Share; command 4 Break; residual } }

impl Machine for Sum {
    type Options = NewOptions;
    type Event = u64;
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const TAKES_LOOSE_COMMANDS: bool = true;

    fn options_of(_: u32, bytes: &[u8]) -> Result<NewOptions, DecodeError> {
        Ok(NewOptions {
            factor: Decode::decode(bytes)?,
            fee: 100,
        })
    }

    fn new(options: NewOptions) -> Self {
        Self::restore(options, 0)
    }

    fn on_timer(&mut self, (_, parts): TimerKey, context: &mut Context<Self>) {
        context.publish_all(&(self.sum / parts)).unwrap();
    }
}

impl Apply<Add> for Sum {
    type Output = u64;

    fn apply(&mut self, commit: Commit<Add>, context: &mut Context<Self>) -> u64 {
        let fee = if context.version() >= 2 {
            self.options.fee
        } else {
            0
        };
        self.sum += commit.command.0 * self.options.factor.unwrap_or(1) + fee;
        self.sum
    }
}

impl Apply<Reset> for Sum {
    type Output = u64;
    const SINCE: u32 = 2;

    fn apply(&mut self, _: Commit<Reset>, _: &mut Context<Self>) -> u64 {
        std::mem::take(&mut self.sum)
    }
}

impl Apply<Share> for Sum {
    type Output = ();
    const SINCE: u32 = 2;

    fn apply(&mut self, commit: Commit<Share>, context: &mut Context<Self>) {
        context.publish_all(&self.sum).unwrap();
        context
            .schedule((0, commit.command.0), Duration::from_millis(50), None)
            .unwrap();
    }
}

impl Apply<Break> for Sum {
    type Output = ();
    const SINCE: u32 = 2;

    fn apply(&mut self, commit: Commit<Break>, _: &mut Context<Self>) {
        assert_ne!(commit.command.0, std::process::id());
    }
}

impl Residual for Sum {
    type Frozen = u64;
    const FROZEN_SINCE: u32 = 1;

    fn freeze(&self) -> u64 {
        self.sum
    }

    fn restore(options: NewOptions, sum: u64) -> Self {
        Self { options, sum }
    }
}

/// While this file is there, the nodes that a process of tests starts have the old version of the machine `changing`.
fn old_mark(process: u32) -> PathBuf {
    PathBuf::from(format!(
        "{}/old-binary-{process}",
        env!("CARGO_TARGET_TMPDIR")
    ))
}

fn server() -> margay::Server {
    let server = types::add_machines(margay::Server::new().machine::<Sum>("sum"));
    let server = server.machine::<Map>("store").machine::<Sum>("map");
    match old_mark(std::os::unix::process::parent_id()).exists() {
        true => server.machine::<Old>("changing"),
        false => server.machine::<Sum>("changing"),
    }
}

margay::testing::server!(server());

fn options() -> Options {
    Options {
        session_timeout_ms: 120_000,
        ..Options::default()
    }
}

/// An index that each member of group 1 reports.
fn members(cluster: &Cluster, key: &str) -> [u64; 3] {
    let shown = cluster.margay(&["group", "show", "1", "-o", "json"]);
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    [0, 1, 2].map(|member| shown["members"][member][key].as_u64().unwrap_or(0))
}

fn session(cluster: &Cluster, machine: &str) -> sync::Session<Sum> {
    cluster.create_keyspace("sum", machine, 1);
    let client = sync::Client::connect_with(&cluster.endpoints(), options(), PATIENCE).unwrap();
    client.session("sum").unwrap()
}

#[test]
fn a_new_command_a_new_option_and_a_new_effect_begin_when_the_version_is_raised() {
    let mark = old_mark(std::process::id());
    std::fs::write(&mark, "").unwrap();
    let mut cluster = Cluster::start(3);
    std::fs::remove_file(mark).unwrap();
    let sum = session(&cluster, "changing");
    for node in 1..=3 {
        cluster.stop_node(node);
        cluster.start_node(node);
        cluster.wait_until_healthy();
        assert_eq!(sum.call(&Add(1)), Ok(node as u64));
        assert_eq!(
            sum.call(&Reset),
            Err(ClientError::Refused(Refusal::BadOperation))
        );
    }
    let before = members(&cluster, "commit").into_iter().max();
    cluster.margay(&["upgrade", "finalize", "--yes"]);
    assert_eq!(sum.call(&Add(1)), Ok(104));
    // A later binary may lack the old version, so no start may need it.
    assert!((0..1_000).any(|_| members(&cluster, "checkpoint").into_iter().min() > before));
    (1..=3).for_each(|node| cluster.kill_node(node));
    (1..=3).for_each(|node| cluster.start_node(node));
    assert_eq!(sum.call(&Reset), Ok(104));
}

#[test]
fn a_timer_that_panics_is_skipped_and_its_session_goes_on() {
    let cluster = Cluster::start(3);
    let sum = session(&cluster, "sum");
    let mut events = sum.events().unwrap();
    assert_eq!(sum.call_loose(&Add(0)), Ok(0));
    assert_eq!(sum.call(&Add(6)), Ok(6));
    sum.call(&Share(0)).unwrap();
    assert!((0..1_000).any(|_| {
        cluster
            .margay(&["group", "skip", "1", "--yes"])
            .contains("is skipped")
    }));
    assert_eq!(sum.call_until(&Share(2), |event| *event < 6), Ok(((), 3)));
    assert!(events.within(PATIENCE).take(3).eq([Ok(6), Ok(6), Ok(3)]));
    cluster.wait_until_healthy();
}

#[test]
fn a_machine_that_panics_on_one_node_is_refilled_and_is_a_reason_until_it_is_acknowledged() {
    let cluster = Cluster::start(3);
    let sum = session(&cluster, "sum");
    cluster.wait_until_healthy();
    let acknowledge = || cluster.margay(&["group", "acknowledge", "1"]);
    assert!(acknowledge().contains("nothing to acknowledge"));
    let broken = cluster.node(cluster.leader("sum") % 3 + 1);
    sum.call(&Break(broken.process().id())).unwrap();
    assert!((0..10_000).any(|_| {
        sum.call(&Add(1)).unwrap();
        let health = broken.status().unwrap().health;
        health.iter().any(|reason| reason.code == 208)
    }));
    let said = acknowledge();
    assert!(said.contains(&broken.address()), "{said}");
    cluster.wait_until_healthy();
}

#[test]
fn a_program_on_tokio_has_events_and_all_levels() {
    let mut cluster = Cluster::start(3);
    cluster.create_keyspace("sum", "sum", 1);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let program = runtime.spawn(async move {
        let client = margay_client::Client::connect_with(&cluster.endpoints(), options(), PATIENCE)
            .await
            .unwrap();
        let sum = client.session::<Sum>("sum").await.unwrap();
        let mut events = sum.events().await.unwrap();
        assert_eq!(sum.call_loose(&Add(0)).await, Ok(0));
        assert_eq!(sum.call(&Add(12)).await, Ok(12));
        assert_eq!(
            sum.call_until(&Share(2), |event| *event < 12).await,
            Ok(((), 6))
        );
        assert!(
            sum.call_linearizable(&Share(3))
                .await
                .unwrap()
                .is_received_by_all
        );
        cluster.kill_node(cluster.leader("sum"));
        for expected in [12, 6, 12, 4] {
            assert_eq!(
                tokio::time::timeout(PATIENCE, events.next()).await,
                Ok(Some(Ok(expected)))
            );
        }
        client.close().await.unwrap();
        assert_eq!(
            events.next().await,
            Some(Err(EventError::SessionEnded(Refusal::SessionClosed)))
        );
        assert_eq!(events.next().await, None);
    });
    runtime.block_on(program).unwrap();
}

#[test]
fn a_machine_is_accepted_under_the_name_that_the_server_has_given_it() {
    let cluster = Cluster::start(1);
    cluster.create_keyspace("keys", "store", 1);
    assert_eq!(session(&cluster, "map").call(&Add(1)), Ok(1));
    let client = sync::Client::connect_with(&cluster.endpoints(), options(), PATIENCE).unwrap();
    assert!(client.keyspace::<Map>("keys").is_ok());
    let refused = client.keyspace::<Locks>("keys");
    assert_matches!(refused, Err(ClientError::OtherMachine { .. }));
}
