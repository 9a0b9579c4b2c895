//! What an operator sees of a busy shard.

use crate::harness::{Cluster, Http, eventually};
use margay_client::sync::Client;
use margay_resources::map::{Map, Put};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Sets the flag when it is dropped, so that the load also ends if an assertion fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn the_busiest_group_of_a_shard_shows_in_the_status_the_metrics_and_the_page() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let address = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &address]);
    for name in ["hot", "cold", "idle"] {
        cluster.succeeds(&["keyspace", "create", name, "--machine", "map"]);
    }
    let node = &mut cluster.nodes[0];
    node.add_setting("io.driver=epoll");
    let http = Http::of(node);
    cluster.succeeds(&["health", "--wait"]);

    let (client, is_done) = (Client::connect(&address).unwrap(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_done);
        scope.spawn(|| {
            let map = client.session::<Map>("hot").unwrap();
            while !is_done.load(Relaxed) {
                map.call(&Put {
                    key: b"key",
                    value: b"value",
                })
                .unwrap()
                .unwrap();
            }
        });
        eventually("the status names the group", || {
            let status = cluster.succeeds(&["status", "-o", "json"]);
            let shards = &serde_json::from_str::<Value>(&status).unwrap()["load"][0]["shards"];
            let groups = shards[1]["busiest_groups"].as_array().unwrap();
            let keyspaces: Vec<&Value> = groups.iter().map(|it| &it["keyspace"]).collect();
            let is_shown = keyspaces == ["hot"] && shards[0]["measured_ns"].as_u64() > Some(0);
            is_shown.ok_or(status)
        });
        let hot = r#"margay_shard_busiest_group_operations{shard="1",group="1",keyspace="hot"}"#;
        http.measures(hot, |it| it > 0.0);
        http.measures(r#"margay_shard_busy_seconds_total{shard="1"}"#, |it| {
            it > 0.0
        });
        http.says("/page/cluster.json", 200, r#""keyspace":"hot""#);
    });

    let status = cluster.succeeds(&["status"]);
    assert!(status.contains(" %   shards 0-1\n"), "{status}");
    assert!(
        status.contains("glommio is not in use (it needs io_uring)\n"),
        "{status}"
    );
}
