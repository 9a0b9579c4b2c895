//! Logins and rights. The differential test of `tests/etcd` compares them with a real etcd.

use super::door::{Door, base64, cluster, revision};
use super::grpc::{Grpc, Message};
use serde_json::json;

const DENIED: &str = "etcdserver: permission denied";

/// Makes `root`, and `app` with the right to `app/`. Each has its name as its password. Returns the login of `root`.
pub(super) fn enable_users(door: &Door) -> String {
    let perm = json!({"permType": "READWRITE", "key": base64("app/"), "range_end": base64("app0")});
    door.call("auth/role/add", &json!({"name": "app"}));
    door.call("auth/role/grant", &json!({"name": "app", "perm": perm}));
    for name in ["root", "app"] {
        door.call("auth/user/add", &json!({"name": name, "password": name}));
        door.call("auth/user/grant", &json!({"user": name, "role": name}));
    }
    door.call("auth/enable", &json!({}));
    door.log_in("root", "root")
}

#[test]
fn a_token_is_valid_at_each_door_for_the_keys_of_its_roles_until_its_user_goes() {
    let cluster = cluster(1);
    let (one, other) = (Door::start(&cluster), Door::start(&cluster));
    let (root, app) = (enable_users(&one), one.log_in("app", "app"));
    let wrong = other.post(
        "auth/authenticate",
        "",
        r#"{"name": "app", "password": "root"}"#,
    );
    wrong.demand_refusal(400, 3, "etcdserver: authentication failed");
    let [own, foreign] =
        ["app/a", "secret"].map(|it| json!({"key": base64(it), "value": base64("v")}));
    other.call_as(&root, "kv/put", &foreign);
    other.call_as(&app, "kv/put", &own);
    let peek = json!({"failure": [{"request_range": foreign}]});
    let lock = json!({"name": base64("secret")});
    for (path, request) in [
        ("kv/put", &foreign),
        ("kv/range", &foreign),
        ("kv/deleterange", &foreign),
        ("kv/txn", &peek),
        ("lock/lock", &lock),
        ("election/leader", &lock),
        ("auth/user/list", &json!({})),
        ("auth/disable", &json!({})),
    ] {
        // As in etcd, the services for locks and elections give each refusal the code `Unknown`.
        let [denied, anonymous] = match *request == lock {
            true => [(500, 2); 2],
            false => [(403, 7), (400, 3)],
        };
        let answer = other.post(path, &app, &request.to_string());
        answer.demand_refusal(denied.0, denied.1, DENIED);
        let answer = other.post(path, "", &request.to_string());
        answer.demand_refusal(anonymous.0, anonymous.1, "etcdserver: user name is empty");
    }
    assert_eq!(
        other.post("maintenance/snapshot", &app, "").message()["error"]["message"],
        DENIED
    );
    other.call_as(&app, "lock/lock", &json!({"name": base64("app/lock")}));
    let (grpc, token) = (Grpc::connect(&other), app["Authorization: ".len()..].trim());
    let mut range = grpc.open_with("KV/Range", &[("token", token)]);
    range.send_only(&Message::of("app/a"));
    assert_eq!(range.receive().unwrap().number(4), 1);
    assert_eq!(
        cluster.succeeds(&["kv", "get", "etcd", "secret"]).trim(),
        "v"
    );

    one.call_as(&root, "auth/user/delete", &json!({"name": "app"}));
    other
        .post("kv/range", &app, &own.to_string())
        .demand_refusal(401, 16, "etcdserver: invalid auth token");
    for path in ["lock/lock", "election/campaign", "election/leader"] {
        let refused = other.post(path, &app, r#"{"name": "YQ=="}"#);
        refused.demand_refusal(500, 2, "etcdserver: invalid auth token");
    }
    other
        .post(
            "auth/authenticate",
            "",
            r#"{"name": "app", "password": "app"}"#,
        )
        .demand_refusal(400, 3, "etcdserver: authentication failed");
    other.process.says("a login has failed");
}

#[test]
fn a_watch_ends_at_another_door_before_it_shows_what_came_after_its_right() {
    let cluster = cluster(1);
    let (one, other) = (Door::start(&cluster), Door::start(&cluster));
    let (key, denied) = (
        json!({"key": base64("app/a")}),
        format!("rpc error: code = PermissionDenied desc = {DENIED}"),
    );
    let mut anonymous = other.watch(&key);
    let (root, app) = (enable_users(&one), one.log_in("app", "app"));
    let ended = anonymous.result();
    assert!(
        ended["cancel_reason"]
            .as_str()
            .unwrap()
            .ends_with("user name is empty"),
        "{ended}"
    );
    assert!(anonymous.message()["error"].is_object());
    let watch = |key: &str| {
        other.post(
            "watch",
            &app,
            &json!({"create_request": {"key": base64(key)}}).to_string(),
        )
    };
    assert_eq!(watch("secret").result()["cancel_reason"], denied);
    for _ in 0..10 {
        let mut allowed = watch("app/a");
        assert_eq!(allowed.result()["canceled"], json!(null));
        // A change of other rights leaves it alone.
        one.call_as(
            &root,
            "auth/user/grant",
            &json!({"user": "root", "role": "app"}),
        );
        one.call_as(
            &root,
            "auth/user/revoke",
            &json!({"name": "root", "role": "app"}),
        );
        allowed.events_through(revision(&one.call_as(&root, "kv/put", &key)));
        // The door is stopped meanwhile, so that it learns of both changes at once.
        other.process.signal(rustix::process::Signal::STOP);
        one.call_as(
            &root,
            "auth/user/revoke",
            &json!({"name": "app", "role": "app"}),
        );
        one.call_as(&root, "kv/put", &key);
        other.process.signal(rustix::process::Signal::CONT);
        let ended = allowed.result();
        assert_eq!(ended["cancel_reason"], denied, "{ended}");
        one.call_as(
            &root,
            "auth/user/grant",
            &json!({"user": "app", "role": "app"}),
        );
    }
}

#[test]
fn the_status_needs_a_login_unless_it_is_open_and_an_option_sets_the_time_of_a_login() {
    let cluster = cluster(1);
    let [open, strict] = ["--open-status", "--auth-token-ttl=1"]
        .map(|it| Door::start_with(&cluster, &cluster.endpoints(), &["--timeout", "30s", it]));
    let (root, nothing) = (enable_users(&open), json!({}));
    let short = strict.log_in("app", "app");
    for path in [
        "maintenance/status",
        "maintenance/alarm",
        "cluster/member/list",
    ] {
        open.call(path, &nothing);
        strict.call_as(&strict.log_in("app", "app"), path, &nothing);
        strict
            .post(path, "", "{}")
            .demand_refusal(400, 3, "etcdserver: user name is empty");
    }
    // To ask whether it is valid would be a use. A lease counts the same time.
    let lease = open.call_as(&root, "lease/grant", &json!({"TTL": 7}));
    crate::harness::eventually("the lease has ended", || {
        let left = open.call_as(&root, "lease/timetolive", &json!({"ID": lease["ID"]}));
        (left["TTL"] == "-1").ok_or(left)
    });
    strict
        .post("maintenance/status", &short, "{}")
        .demand_refusal(401, 16, "etcdserver: invalid auth token");
}

#[test]
fn watchers_and_lease_guards_of_rust_go_on_when_users_are_enabled() {
    use margay_client::kv::{Start, Update};
    use margay_resources::kv::{Keys, Kv};
    let (cluster, ttl) = (cluster(1), std::time::Duration::from_secs(15));
    let door = Door::start(&cluster);
    let client = margay_client::sync::Client::connect(&cluster.endpoints().join(",")).unwrap();
    let store = client
        .within(crate::harness::PATIENCE)
        .keyspace::<Kv>("etcd")
        .unwrap();
    let before = store.grant_lease(ttl).unwrap();
    let root = enable_users(&door);
    let (after, expiry_ns) = (store.grant_lease(ttl).unwrap(), before.expiry_ns());
    let put =
        json!({"key": base64("a"), "value": base64([7; 300_000]), "lease": after.id().to_string()});
    door.call_as(&root, "kv/put", &put);
    let watcher = store
        .watch_keys(Keys::One(b"a"), Start::PresentValues)
        .unwrap();
    let mut sizes = watcher.filter_map(|update| {
        let Update::Changed(changes) = update.unwrap() else {
            return None;
        };
        Some(changes[0].value.as_ref().map(Vec::len))
    });
    assert_eq!(sizes.next(), Some(Some(300_000)));
    assert_eq!(after.release(), Ok(()));
    assert_eq!(sizes.next(), Some(None));
    crate::harness::eventually("a renewal", || {
        (before.expiry_ns() > expiry_ns).ok_or(before.check())
    });
}

#[test]
fn a_grpc_stream_ends_when_a_watcher_loses_its_right_so_that_the_client_learns_why() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    let mut watch = grpc.watch(&Message::of("a"));
    enable_users(&door);
    assert_eq!(watch.receive().unwrap_err().0, 14);
    let mut again = grpc.open("Watch/Watch");
    again.send(&Message::default().with(1, Message::of("a")));
    assert!(
        again
            .receive()
            .unwrap()
            .field(6)
            .0
            .ends_with(b"user name is empty")
    );
}
