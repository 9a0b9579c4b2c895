//! `margay debug bundle`.

use crate::harness::{Cluster, text};
use rustix::process::Signal;

#[test]
fn a_bundle_has_the_logs_of_the_nodes_that_answer_and_no_data() {
    let cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["kv", "put", "kv", "secret-key", "secret-value"]);
    let file = cluster.directory().join("bundle.tar.zst");
    cluster.nodes[2].process().signal(Signal::STOP.as_raw());
    let output = cluster.operator_within(&["debug", "bundle", "--to", text(&file)], "8s");
    cluster.nodes[2].process().signal(Signal::CONT.as_raw());
    let said = String::from_utf8_lossy(&output.stdout);
    let names_it =
        |it: &str| it.contains("missing: all of node-") && it.contains(&cluster.endpoints()[2]);
    assert!(
        output.status.success() && said.lines().any(names_it),
        "{output:?}"
    );
    let all = zstd::decode_all(std::fs::File::open(&file).unwrap()).unwrap();
    let all = String::from_utf8_lossy(&all);
    for (words, count) in [
        ("/log.txt", 2),
        ("/replicas.json", 2),
        ("/threads.txt", 2),
        ("/status.txt", 1),
        ("\nlog.spares = ", 2),
        ("secret-", 0),
    ] {
        assert_eq!(all.matches(words).count(), count, "{words}: {said}");
    }
    assert!(
        all.contains("code=M249") && !said.contains("key must be"),
        "{said}"
    );
    assert!(
        !cluster
            .operator(&["debug", "bundle", "--to", text(&file)])
            .status
            .success(),
        "it replaces nothing"
    );
}
