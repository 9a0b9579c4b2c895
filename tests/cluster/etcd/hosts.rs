//! Plain ports on loopback refuse the host names with which a web page could read them.

use crate::harness::{Cluster, Http};

#[test]
fn a_node_its_door_and_its_gateway_refuse_a_foreign_host_name_unless_told_otherwise() {
    let mut cluster = Cluster::founders(1);
    let node = &mut cluster.nodes[0];
    let [page, door, metrics, gateway] = [(); 4].map(|()| Http::draw());
    let door_options = format!("etcd.options=--listen-metrics {}", metrics.address);
    node.add_setting(&door_options);
    for (name, http) in [("http", &page), ("etcd", &door), ("gateway", &gateway)] {
        node.add_setting(&format!("{name}.listen={}", http.address));
    }
    let demand_status = |foreign: &str| {
        for http in [&page, &door, &metrics, &gateway] {
            http.says("/metrics", 200, "");
            for (host, status) in [("localhost", "200"), ("pages.example", foreign)] {
                let request = format!("GET /metrics HTTP/1.0\r\nHost: {host}:80\r\n\r\n");
                let answer = http.send(&request).unwrap();
                assert_eq!(&answer[9..12], status, "{host} at {}", http.address);
            }
        }
    };
    node.spawn();
    demand_status("403");

    node.kill();
    node.add_setting("http.hosts=any");
    node.add_setting(&format!("{door_options} --allow-other-hosts"));
    node.add_setting("gateway.options=--allow-other-hosts");
    node.spawn();
    demand_status("200");
}
