//! What an operator sees of background I/O, and the setting that caps it.

use crate::harness::{Cluster, Http, Verb, eventually, text};
use margay_client::sync::Client;
use margay_resources::map::{Map, Put};

#[test]
fn a_capped_backup_shows_in_the_status_and_in_the_metrics() {
    let mut cluster = Cluster::blank(1);
    let address = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &address]);
    cluster.succeeds(&["keyspace", "create", "large", "--machine", "map"]);
    let client = Client::connect(&address).unwrap();
    let map = client.session::<Map>("large").unwrap();
    for key in 0..u8::MAX {
        let value = &[key; 60_000];
        map.call(&Put { key: &[key], value }).unwrap().unwrap();
    }
    let node = &mut cluster.nodes[0];
    node.add_setting("disk.background_bandwidth=2MiB");
    let http = Http::of(node);
    cluster.succeeds(&["health", "--wait"]);

    let to = cluster.directory().join("backup");
    let mut backup = Verb::start(&cluster, &["backup", "create", "--to", text(&to)]);
    eventually("the status shows the backup", || {
        let status = cluster.succeeds(&["status"]);
        let is_shown = status.contains("node 1   background operator")
            && status.contains("allowance 2.0 MiB/s, limited by disk.background_bandwidth");
        is_shown.ok_or(status)
    });
    http.measures(r#"margay_background_limit{limit="cap"}"#, |it| it == 1.0);
    backup.demand_exit(0);

    // The state is written once and read once.
    let operator_bytes = r#"margay_background_bytes_total{class="operator"}"#;
    http.measures(operator_bytes, |it| (2.9e7..3.2e7).contains(&it));
    let status = cluster.succeeds(&["status", "-o", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let background = &status["background"][0];
    assert_eq!(background["allowance_bytes_per_second"], 2 << 20);
    assert_eq!(background["uses"][2]["class"], "operator");
}
