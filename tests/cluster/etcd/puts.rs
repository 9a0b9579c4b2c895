//! Puts that share a command keep their own revision, rights, deadline and outcome.

use super::door::{Door, cluster};
use super::grpc::{Grpc, Message, Stream};
use super::users::enable_users;
use crate::harness::replica;
use margay_types::GroupId;
use std::collections::BTreeSet;

/// The connection moves only while a test waits, so all that are begun before then arrive together.
fn begin<'a>(grpc: &'a Grpc, headers: &[(&str, &str)], request: &Message) -> Stream<'a> {
    let mut stream = grpc.open_with("KV/Put", headers);
    stream.send_only(request);
    stream
}

#[test]
fn puts_that_arrive_together_share_entries_and_have_their_own_outcomes() {
    const COUNT: u64 = 400;
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    enable_users(&door);
    let (grpc, login) = (Grpc::connect(&door), door.log_in("app", "app"));
    let token = [("token", login["Authorization: ".len()..].trim())];
    let last_index = || {
        let status = replica(&cluster.nodes[0], GroupId::new(1));
        status.unwrap().applied.number()
    };
    let before = last_index();
    let calls = (0..COUNT).map(|number| {
        let key = format!("app/{number}");
        match number % 4 {
            0 => begin(&grpc, &token, &Message::of("secret")),
            1 => begin(&grpc, &token, &Message::of(key).with_number(3, 7)),
            _ => begin(&grpc, &token, &Message::of(key)),
        }
    });
    let mut revisions = BTreeSet::new();
    for (number, mut call) in (0..).zip(Vec::from_iter(calls)) {
        match (number % 4, call.receive()) {
            (0, Err((7, _))) | (1, Err((5, _))) => {}
            (2 | 3, Ok(answer)) => {
                let mut range = grpc.open_with("KV/Range", &token);
                range.send_only(&Message::of(format!("app/{number}")));
                let changed_at = range.receive().unwrap().field(2).number(3);
                assert_eq!(answer.revision(), changed_at);
                revisions.insert(changed_at);
            }
            other => panic!("put {number}: {other:?}"),
        }
    }
    assert!(revisions.into_iter().eq(2..2 + COUNT / 2));
    assert!(last_index() - before < COUNT / 2);
}

#[test]
fn a_put_whose_caller_has_left_is_not_applied_and_its_neighbours_are() {
    let mut cluster = cluster(1);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &["--timeout", "60s"]);
    let grpc = Grpc::connect(&door);
    door.call("lease/grant", &serde_json::json!({"TTL": 600}));
    let first = grpc.put("first", "");
    cluster.nodes[0].kill();
    let mut patient = ["a", "b"].map(|key| begin(&grpc, &[], &Message::of(key)));
    let mut hasty = begin(&grpc, &[("grpc-timeout", "300m")], &Message::of("hasty"));
    assert_eq!(hasty.receive().unwrap_err().0, 4);
    cluster.nodes[0].start();
    let mut revisions = patient
        .each_mut()
        .map(|it| it.receive().unwrap().revision());
    revisions.sort_unstable();
    assert_eq!(revisions, [first + 1, first + 2]);
    assert_eq!(grpc.put("last", ""), first + 3);
}
