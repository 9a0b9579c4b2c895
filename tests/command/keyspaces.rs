//! `margay keyspace delete`, and what is left of a keyspace.

use super::{Run, margay};
use margay::testing::Cluster;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_client::{ClientError, Options};
use margay_resources::map::{Map, Put};
use serde_json::Value;
use std::time::Duration;

fn on(cluster: &Cluster, arguments: &[&str]) -> Run {
    let endpoints = cluster.endpoints();
    let own = ["--timeout", "60s", "-e", &endpoints];
    margay(&[&own, arguments].concat())
}

#[test]
fn a_keyspace_is_deleted_when_that_is_confirmed_and_its_name_is_free() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
    cluster.create_keyspace("orders", "map", 2);
    on(&cluster, &["kv", "put", "orders", "a", "1"]).succeeds();
    let asked = on(&cluster, &["keyspace", "delete", "orders"]);
    asked.fails_with(2, &["M155", "orders", "--yes"]);
    assert!(asked.stdout.contains("2 groups, about"), "{asked:?}");
    on(&cluster, &["kv", "get", "orders", "a"]).succeeds();

    let deleted = on(&cluster, &["keyspace", "delete", "orders", "--yes"]);
    assert!(deleted.succeeds().contains("deleted: machine map"));
    let words = ["orders", "there is no such keyspace"];
    on(&cluster, &["kv", "get", "orders", "a"]).fails_with(5, &words);
    on(&cluster, &["keyspace", "show", "orders"]).fails_with(5, &words);
    on(&cluster, &["group", "show", "1"]).fails_with(5, &["group"]);
    let again = on(
        &cluster,
        &["-o", "json", "keyspace", "delete", "orders", "-y"],
    );
    let again: Value = serde_json::from_str(again.succeeds()).expect("JSON");
    assert_eq!(
        (&again["existed"], &again["deleted"]),
        (&false.into(), &false.into())
    );

    cluster.create_keyspace("orders", "map", 1);
    let shown = on(&cluster, &["-o", "json", "keyspace", "show", "orders"]);
    let shown: Value = serde_json::from_str(shown.succeeds()).expect("JSON");
    assert_eq!(shown["groups"][0]["group"], 3);
    let empty = on(&cluster, &["kv", "list", "orders"]);
    assert!(!empty.succeeds().contains('a'), "{empty:?}");
}

#[test]
fn a_client_of_a_deleted_keyspace_is_told_so_at_once() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
    cluster.create_keyspace("orders", "map", 1);
    let options = Options::default();
    let timeout = Duration::from_secs(20);
    let endpoints = [cluster.endpoints()];
    let mut client = Client::connect(&endpoints, options, timeout).expect("it is there");
    let session = Session::<Map>::open(&mut client, "orders").expect("a session");
    let put = |key: &'static str| Put {
        key: key.as_bytes(),
        value: b"1",
    };
    let written = session.call(&mut client, &put("a")).expect("it is there");
    written.expect("it has room");
    on(&cluster, &["keyspace", "delete", "orders", "--yes"]).succeeds();
    let told = session.call(&mut client, &put("b"));
    let told = told.expect_err("it is gone").to_string();
    assert!(told.contains("deleted"), "{told}");
    let gone = Session::<Map>::open(&mut client, "orders").expect_err("it is gone");
    assert_eq!(gone, ClientError::NoKeyspace("orders".to_owned()));
}
