//! Clients follow a cluster to other nodes, and stay with the cluster they mean.

use crate::harness::{Cluster, Verb, eventually, margay};
use margay_client::sync::Client;
use margay_client::{ClientError, Options, Refusal};
use rustix::process::Signal;
use std::process::Output;
use std::time::Duration;

/// Runs a command with these endpoints. Returns its exit code, and all that it has printed.
fn run(endpoints: &[&str], words: &[&str]) -> (Option<i32>, String) {
    let output = margay(&["-e", &endpoints.join(",")]).args(words).output();
    let Output {
        status,
        stdout,
        stderr,
    } = output.expect("the binary was built");
    let printed = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
    (status.code(), printed)
}

#[test]
fn a_watch_and_a_lock_go_on_while_all_their_nodes_are_replaced_at_new_addresses() {
    let mut cluster = Cluster::with_ready_machines();
    let watch = Verb::start(&cluster, &["kv", "watch", "kv", "key"]);
    let job = "trap 'kill $!; exit 42' USR1; sleep 300 & echo fence $MARGAY_FENCE; wait";
    let lock = ["lock", "nightly", "--ttl", "1m", "--", "sh", "-c", job];
    let mut holder = Verb::start(&cluster, &lock);
    watch.says("watching");
    holder.says("fence ");
    // The leader of the watch goes last, so the watch has no reason to look at the other nodes before.
    let last = cluster.leader(margay_types::GroupId::new(2));
    for at in [(last + 1) % 3, (last + 2) % 3, last] {
        let lost = cluster.nodes[at].number().to_string();
        let mut new = cluster.stranger(&format!("new{at}"));
        new.start();
        cluster.nodes[at].kill();
        cluster.nodes[at] = new;
        eventually("the replacement", || {
            let told = cluster.operator(&["node", "replace", &lost, &cluster.nodes[at].address()]);
            told.status.success().ok_or(told)
        });
    }
    cluster.succeeds(&["kv", "put", "kv", "key", "followed"]);
    watch.says("followed");
    assert!(!watch.printed().contains("expired"), "{}", watch.printed());
    // The waiter gets the lock only if the holder reaches the new nodes to release it, or after the whole `--ttl`.
    let mut waiter = Verb::start(
        &cluster,
        &["lock", "nightly", "--wait", "30s", "--", "true"],
    );
    waiter.says("waiting for the lock");
    holder.signal(Signal::USR1);
    holder.demand_exit(42);
    waiter.demand_exit(0);
}

#[test]
fn no_key_is_written_into_another_cluster_whose_node_is_among_the_endpoints() {
    let cluster = Cluster::blank(2);
    let (prod, staging) = (cluster.nodes[0].address(), cluster.nodes[1].address());
    let succeeds = |endpoints: &[&str], words: &[&str]| {
        let (code, printed) = run(endpoints, &[words, &["--timeout", "30s"]].concat());
        assert_eq!(code, Some(0), "{words:?}: {printed}");
        printed
    };
    for (name, node) in [("prod", &prod), ("staging", &staging)] {
        succeeds(&[node], &["bootstrap", "--name", name, "--nodes", node]);
        succeeds(&[node], &["keyspace", "create", "kv", "--machine", "map"]);
    }
    let put = ["kv", "put", "kv", "key", "value"];
    for endpoints in [[&*prod, &*staging], [&*staging, &*prod]] {
        for verb in [&put[..], &["lock", "nightly", "--", "true"]] {
            let (code, printed) = run(&endpoints, &[&["--timeout", "30s"], verb].concat());
            assert_eq!(code, Some(5), "{printed}");
            assert!(printed.contains("different clusters"), "{printed}");
        }
    }
    let named = [&put[..], &["--cluster", "prod"]].concat();
    let (code, printed) = run(&[&staging], &named);
    assert!(code == Some(5) && printed.contains("M147"), "{printed}");
    succeeds(&[&staging, &prod], &named);
    assert!(succeeds(&[&prod], &["kv", "list", "kv"]).contains("key"));
    assert!(!succeeds(&[&staging], &["kv", "list", "kv"]).contains("value"));

    let timeout = Duration::from_secs(30);
    let connect =
        |addresses: &str| Client::connect_to("prod", addresses, Options::default(), timeout);
    for addresses in [format!("{prod},{staging}"), format!("{staging},{prod}")] {
        let mixed = Client::connect_with(&addresses, Options::default(), timeout).unwrap_err();
        assert!(mixed.to_string().contains("different clusters"), "{mixed}");
    }
    let refused = ClientError::Refused(Refusal::OtherCluster);
    assert_eq!(connect(&staging).err(), Some(refused));
    let client = connect(&format!("{staging},{prod}")).expect("one of them is right");
    assert_eq!(client.driver().map().nodes[0].address, prod);
}
