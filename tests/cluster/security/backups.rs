//! What the role `backup` may do, and how grants, settings and bundles go in and out of a secured cluster.

use super::{ADMIN, Certs, secured};
use crate::harness::{Cluster, text};

#[test]
fn the_role_backup_only_saves_and_its_backup_brings_grants_and_settings_back() {
    let (cluster, certs) = secured(&[1]);
    let folder = text(cluster.directory());
    certs.make("client nightly");
    certs.administer(&cluster, "access grant app read kv");
    certs.administer(&cluster, "config set leases off");
    let denied = certs.exits(
        &cluster,
        ("app", &format!("backup create --to {folder}/denied")),
        5,
    );
    assert!(
        denied.contains("M277") && !denied.contains("stop a node"),
        "{denied}"
    );
    certs.exits(&cluster, (ADMIN, "access grant nightly backup kv"), 2);
    certs.administer(&cluster, "access grant nightly backup *");
    let saved = certs.exits(
        &cluster,
        ("nightly", &format!("backup create --to {folder}/all")),
        0,
    );
    assert!(
        saved.contains("with 2 grants and 1 setting") && !saved.contains("warning"),
        "{saved}"
    );
    certs.exits(
        &cluster,
        (
            "nightly",
            &format!("backup create --to {folder}/one --keyspace kv"),
        ),
        0,
    );
    for line in [
        "kv get kv a",
        "kv put kv a b",
        "keyspace delete kv --yes",
        "access grant nightly admin *",
        "config set leases on",
        "audit",
        &format!("restore --from {folder}/all --keyspace kv --as copy"),
        &format!("debug bundle --to {folder}/bundle"),
    ] {
        certs.exits(&cluster, ("nightly", line), 5);
    }
    certs.exits(&cluster, (ADMIN, "access revoke app"), 0);
    certs.exits(&cluster, ("app", "upgrade status"), 5);
    let audit = certs.demand_said(&cluster, "audit", "revoke the role of app");
    assert_eq!(
        ["begin a backup", "finish a backup of keyspace kv"].map(|it| audit.matches(it).count()),
        [2, 2],
        "{audit}"
    );

    restore_grants_and_settings(&cluster, &certs);
}

fn restore_grants_and_settings(cluster: &Cluster, certs: &Certs) {
    let folder = text(cluster.directory());
    certs.administer(cluster, "access grant nightly read *");
    certs.administer(cluster, "config unset leases");
    certs.exits(
        cluster,
        (ADMIN, &format!("restore --from {folder}/one --only grants")),
        5,
    );
    let plan = certs.administer(
        cluster,
        &format!("restore --from {folder}/all --only grants --dry-run"),
    );
    assert!(plan.starts_with("would grant read on kv to app"), "{plan}");
    let restored = certs.administer(
        cluster,
        &format!("restore --from {folder}/all --only grants,settings"),
    );
    let lines = [
        "granted read on kv to app",
        "nightly keeps read on *; the backup has backup",
        "set leases to off",
    ];
    assert_eq!(restored.lines().collect::<Vec<_>>(), lines);
    certs.demand_said(cluster, "access list app", "read");
    assert!(
        certs
            .administer(cluster, "config get leases")
            .contains(" set ")
    );
}
