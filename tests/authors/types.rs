//! Types that change between two binaries, and types that the encoding cannot carry.

use crate::{Add, Old, PATIENCE, Sum, options};
use margay::Server;
use margay::testing::Cluster;
use margay_client::{ClientError, QueryLevel, Refusal, sync};
use margay_machine::{Answer, Apply, Commit, Context, Machine, Never, Residual, View, operations};
use serde::{Deserialize, Serialize};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Duration;

/// A machine that stores the last `Order`.
macro_rules! orders {
    (
        $module:ident { $($(#[$attribute:meta])* $keyword:ident $name:ident $body:tt)* }
        $($more:ident)?
    ) => {
        mod $module {
            use super::*;
            $(
                #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
                $(#[$attribute])* pub(super) $keyword $name $body
            )*
            pub(super) struct Orders(Option<Order>);
            operations! { Orders { command 1 Order; $(command 2 $more;)? query 1 Last; residual } }
            impl Machine for Orders {
                type Options = ();
                type Event = Never;
                fn new((): ()) -> Self { Self(None) }
            }
            impl Apply<Order> for Orders {
                type Output = ();
                fn apply(&mut self, commit: Commit<Order>, _: &mut Context<Self>) {
                    let is_cursed = format!("{:?}", commit.command).contains("666");
                    assert!(!is_cursed, "a cursed order");
                    self.0 = Some(commit.command)
                }
            }
            $( impl Apply<$more> for Orders {
                type Output = ();
                fn apply(&mut self, _: Commit<$more>, _: &mut Context<Self>) {}
            } )?
            impl Answer<Last> for Orders {
                type Output<'a> = Option<Order>;
                fn answer(&self, Last(panics): Last, _: &View) -> Option<Order> {
                    assert!(!panics, "as it was asked to");
                    self.0.clone()
                }
            }
            impl Residual for Orders {
                type Frozen = Option<Order>;
                fn freeze(&self) -> Option<Order> { self.0.clone() }
                fn restore((): (), last: Option<Order>) -> Self { Self(last) }
            }
        }
    };
}

#[derive(Serialize, Deserialize)]
struct Last(bool);

orders!(before {
    enum State { Open, Paid }
    struct Order { pub(super) from: u32, pub(super) to: u32, pub(super) state: State }
});
orders!(appended {
    enum State { Open, Paid, Cancelled }
    struct Order { pub(super) from: u32, pub(super) to: u32, pub(super) state: State }
});
orders!(extended {
    enum State { Open, Paid }
    struct Order { from: u32, to: u32, state: State } struct Clear {}
} Clear);
orders!(renamed {
    enum Stage { Open, Settled }
    struct Order { payer: u32, to: u32, stage: Stage }
});
orders!(wrapped {
    enum State { Open, Paid }
    struct Id { number: u32 } struct Order { from: Id, to: Id, state: State }
});
orders!(cached {
    enum State { Open, Paid }
    struct Order { from: u32, #[serde(skip)] sum: u64, to: u32, state: State }
});
orders!(inserted {
    enum State { Open, Cancelled, Paid }
    struct Order { from: u32, to: u32, state: State }
});
orders!(removed { enum State { Open } struct Order { from: u32, to: u32, state: State } });
orders!(swapped { enum State { Open, Paid } struct Order { to: u32, from: u32, state: State } });
orders!(signed { enum State { Open, Paid } struct Order { from: i32, to: u32, state: State } });
orders!(grown {
    enum State { Open, Paid }
    struct Order { from: u32, to: u32, state: State, tip: u32 }
});
orders!(flawed { #[serde(tag = "kind")] enum Order { Card, Cash } });

/// The version after [`Old`]. It has other options, and lacks `options_of`.
struct Forgetful;
operations! { Forgetful { command 1 Add; residual } }

impl Machine for Forgetful {
    type Options = (u64, u64);
    type Event = u64;
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;

    fn new(_: (u64, u64)) -> Self {
        Self
    }
}

impl Apply<Add> for Forgetful {
    type Output = u64;

    fn apply(&mut self, _: Commit<Add>, _: &mut Context<Self>) -> u64 {
        0
    }
}

impl Residual for Forgetful {
    type Frozen = u64;
    const FROZEN_SINCE: u32 = 1;

    fn freeze(&self) -> u64 {
        0
    }

    fn restore(_: (u64, u64), _: u64) -> Self {
        Self
    }
}

const PAID: before::Order = before::Order {
    from: 1,
    to: 2,
    state: before::State::Paid,
};
const CANCELLED: appended::Order = appended::Order {
    from: 1,
    to: 2,
    state: appended::State::Cancelled,
};

const COMPATIBLE: [&str; 5] = ["appended", "extended", "renamed", "wrapped", "cached"];
const BREAKING: [(&str, &str); 5] = [
    (
        "inserted",
        "`State` had the variant `Paid` at place 2, and has it at place 3",
    ),
    (
        "removed",
        "`State` had the variants Open, Paid, and has Open",
    ),
    (
        "swapped",
        "`Order` had the field `from` at place 1, and has it at place 2",
    ),
    ("signed", "`Order.from` was u32, and is i32"),
    ("grown", "`Order` had 3 fields, and has 4"),
];

/// The programs that a process of tests starts have the changes that this file names.
fn changes(process: u32) -> PathBuf {
    PathBuf::from(format!(
        "{}/changed-types-{process}",
        env!("CARGO_TARGET_TMPDIR")
    ))
}

pub(crate) fn add_machines(server: Server) -> Server {
    let changed =
        std::fs::read_to_string(changes(std::os::unix::process::parent_id())).unwrap_or_default();
    macro_rules! either {
        ($server:ident: $($name:ident)*) => { $(
            let $server = match changed.contains(stringify!($name)) {
                true => $server.machine::<$name::Orders>(stringify!($name)),
                false => $server.machine::<before::Orders>(stringify!($name)),
            };
        )* };
    }
    either!(server: appended extended renamed wrapped cached);
    either!(server: inserted removed swapped signed grown flawed);
    let server = match changed.contains("forgetful") {
        true => server.machine::<Forgetful>("forgetful"),
        false => server.machine::<Old>("forgetful"),
    };
    match changed.contains("raised") {
        true => server.machine::<Sum>("raised"),
        false => server.machine::<Old>("raised"),
    }
}

/// What a command says that fails.
fn refusal(cluster: &Cluster, words: &[&str]) -> String {
    *catch_unwind(AssertUnwindSafe(|| cluster.margay(words)))
        .unwrap_err()
        .downcast()
        .unwrap()
}

fn restart(cluster: &mut Cluster, node: usize, changed: &[&str]) {
    std::fs::write(changes(std::process::id()), changed.join(" ")).unwrap();
    cluster.stop_node(node);
    cluster.start_node(node);
}

fn demand_breaks_named(cluster: &Cluster, saved: &str) {
    for said in [
        refusal(cluster, &["machine", "check"]),
        refusal(cluster, &["machine", "check", "--against", saved]),
    ] {
        assert!(
            BREAKING
                .iter()
                .all(|(name, change)| said.contains(&format!("{name}: in command 1, {change}"))),
            "{said}"
        );
        assert!(
            COMPATIBLE
                .iter()
                .all(|it| !said.contains(&format!("{it}:"))),
            "{said}"
        );
    }
    let health = cluster.node(1).status().unwrap().health;
    let unfit: Vec<&str> = health
        .iter()
        .filter(|it| it.code == 214)
        .map(|it| &*it.text)
        .collect();
    let is_told = |(name, change): &(&str, &str)| {
        unfit
            .iter()
            .any(|it| it.contains(name) && it.contains(change))
    };
    assert!(
        unfit.len() == 5 && BREAKING.iter().all(is_told),
        "{health:#?}"
    );
}

/// The binary before lacks the additions now. And a flaw is refused before it has data.
fn demand_refusals_of_other_binaries(cluster: &mut Cluster) {
    restart(cluster, 1, &["flawed"]);
    let is_refused = |cluster: &Cluster| {
        cluster
            .node(1)
            .status()
            .unwrap()
            .health
            .iter()
            .any(|it| it.text.contains("command 2 is gone"))
    };
    assert!((0..10_000).any(|_| is_refused(cluster)));
    assert!(cluster.log(1).contains("has `serde(tag)`"));
    let mut alone = Cluster::start(1);
    let said = refusal(
        &alone,
        &["keyspace", "create", "pay", "--machine", "flawed"],
    );
    assert!(
        said.contains("M257")
            && said.contains("in command 1, `authors::types::flawed::Order` has `serde(tag)`"),
        "{said}"
    );

    // All nodes have a change that breaks, so they cannot be compared with.
    alone.create_keyspace("orders", "inserted", 1);
    restart(&mut alone, 1, &["inserted"]);
    let is_unfit = |_| {
        alone
            .node(1)
            .status()
            .unwrap()
            .health
            .iter()
            .any(|it| it.code == 214)
    };
    assert!((0..10_000).any(is_unfit));
    for words in [&["machine", "check"][..], &["upgrade", "finalize", "--yes"]] {
        let said = refusal(&alone, words);
        assert!(said.contains("cannot run keyspace orders"), "{said}");
    }
}

/// A version that cannot read the options of the one before, and a version in force that the binary lacks.
fn demand_refusals_of_other_versions(saved: &str) {
    let change = |text| std::fs::write(changes(std::process::id()), text).unwrap();
    change("raised");
    let mut cluster = Cluster::start(1);
    for name in ["forgetful", "raised"] {
        cluster.create_keyspace(name, name, 1);
    }
    cluster.margay(&["upgrade", "finalize", "--yes"]);
    change("raised forgetful");
    for words in [
        &["machine", "check"][..],
        &["machine", "check", "--against", saved],
    ] {
        let said = refusal(&cluster, words);
        assert!(
            said.contains("forgetful: the options of version 1 cannot be read"),
            "{said}"
        );
    }

    restart(&mut cluster, 1, &[]);
    refusal(
        &cluster,
        &["keyspace", "create", "late", "--machine", "raised"],
    );
    assert!(!cluster.margay(&["keyspace", "list"]).contains("late"));
}

#[test]
fn ten_changes_of_a_type_meet_machine_check_and_a_rolling_restart() {
    let (file, refused) = (
        changes(std::process::id()),
        Err(ClientError::Refused(Refusal::BadOperation)),
    );
    let (mut cluster, saved) = (
        Cluster::start(3),
        file.with_extension("json").display().to_string(),
    );
    let all = [COMPATIBLE, BREAKING.map(|it| it.0)].concat();
    let client = sync::Client::connect_with(&cluster.endpoints(), options(), PATIENCE).unwrap();
    for name in &all {
        cluster.create_keyspace(name, name, 1);
        client
            .session::<before::Orders>(name)
            .unwrap()
            .call(&PAID)
            .unwrap();
    }
    cluster.margay(&["machine", "check", "--save", &saved]);
    assert!(
        cluster
            .margay(&["upgrade", "finalize"])
            .contains("nothing to raise")
    );

    restart(&mut cluster, 1, &all);
    demand_breaks_named(&cluster, &saved);

    let appended = client.session::<appended::Orders>("appended").unwrap();
    let extended = client.session::<extended::Orders>("extended").unwrap();
    for node in 1..=3 {
        assert!(refusal(&cluster, &["upgrade", "finalize", "--yes"]).contains("has other types"));
        restart(&mut cluster, node, &COMPATIBLE);
        cluster.wait_until_healthy();
        assert_eq!(
            (
                &appended.call(&CANCELLED),
                &extended.call(&extended::Clear {})
            ),
            (&refused, &refused)
        );
    }
    let said = cluster.margay(&["machine", "check", "--against", &saved]);
    assert!(
        said.contains("`State` has more variants: Cancelled") && said.contains("command 2 is new"),
        "{said}"
    );
    for name in &all {
        let last = client
            .session::<before::Orders>(name)
            .unwrap()
            .ask(&Last(false), QueryLevel::Linearizable);
        assert_eq!(last.unwrap().value(), Ok(Some(PAID)));
    }
    cluster.margay(&["upgrade", "finalize", "--yes"]);
    assert_eq!(
        (
            appended.call(&CANCELLED),
            extended.call(&extended::Clear {})
        ),
        (Ok(()), Ok(()))
    );

    demand_refusals_of_other_binaries(&mut cluster);
    demand_refusals_of_other_versions(&saved);
    [file, saved.into()]
        .into_iter()
        .try_for_each(std::fs::remove_file)
        .unwrap();
}

#[test]
fn a_query_that_panics_and_a_machine_that_has_stopped_are_named() {
    let cluster = Cluster::start(1);
    cluster.create_keyspace("orders", "cached", 1);
    let client = sync::Client::connect_with(&cluster.endpoints(), options(), PATIENCE).unwrap();
    let orders = client.session::<before::Orders>("orders").unwrap();
    let is_named = |_| {
        assert!(orders.read(&Last(true), QueryLevel::Linearizable).is_err());
        let health = cluster.node(1).status().unwrap().health;
        health
            .iter()
            .any(|it| it.text == "query 1 of machine cached panicked: as it was asked to")
    };
    assert!((0..10).any(is_named));

    let cursed = before::Order { from: 666, ..PAID };
    assert!(
        orders
            .within(Duration::from_millis(500))
            .call(&cursed)
            .is_err()
    );
    let said = refusal(&cluster, &["query", "orders", "Last", "--timeout", "1s"]);
    assert!(
        said.contains("the machine has stopped") && said.contains("a cursed order"),
        "{said}"
    );
}
