//! What follows from a lost answer.

use super::*;
use crate::error::Conclusion;
use crate::fake_server::TIMEOUT;
use crate::operator::{Deadline, ask};
use margay_types::{ClusterId, GroupId, Index, NodeId, ReplicaNumber, Stamp};
use margay_wire::admin::{Raise, Run};
use margay_wire::hello::{HELLO_BYTES, Hello};
use std::io::{Read, Write};
use std::net::TcpListener;

/// Asks a node that dies with the request.
fn is_unknown(question: &impl Question) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let node = std::thread::spawn(move || {
        let (mut stream, mut bytes) = (listener.accept()?.0, [0; HELLO_BYTES]);
        stream.read_exact(&mut bytes)?;
        let hello = Hello::decode(&bytes).expect("a hello");
        stream.write_all(&hello.answer(hello, None).encode())?;
        stream.read_exact(&mut [0])
    });
    let answer = ask(&address, question, Deadline::after(TIMEOUT));
    node.join().expect("no panic").expect("the request arrives");
    answer.is_err_and(|it| it.conclusion() == Conclusion::Unknown)
}

#[test]
fn a_lost_answer_leaves_a_change_unknown_and_a_look_not() {
    let (group, node, kept) = (GroupId::new(1), NodeId::new(1), ReplicaNumber::new(1));
    let raise = Raise {
        rules: Rules::NEWEST,
        machines: vec![],
        without: vec![],
    };
    for (intent, step, action, raise) in [
        (Intent::Plan, RecoverStep::Look, RestoreAction::Look, None),
        (
            Intent::Begin,
            RecoverStep::StandAside { kept },
            RestoreAction::Open,
            Some(raise),
        ),
    ] {
        let changes = intent == Intent::Begin;
        let run = Run::new(ClusterId::ZERO, Ballot::new(changes.into()));
        let (callback, replica, target) = ((Index::ZERO, 0), None, (group, Stamp::new(1)));
        let found = [
            is_unknown(&GroupSkip {
                group,
                callback,
                intent,
            }),
            is_unknown(&ReplicaReplace {
                group,
                node,
                replica,
                intent,
            }),
            is_unknown(&ReplicaRecover { group, step }),
            is_unknown(&RecoveryPromise(run)),
            is_unknown(&RecoveryStep::new(run, target, RecoveryAction::Step(step))),
            is_unknown(&RestoreStep::new(group, 0, action)),
            is_unknown(&UpgradeRequest { raise }),
        ];
        assert_eq!(found, [changes; 7]);
        assert!(is_unknown(&RecoveryRestart(run, group)));
    }
    assert!(is_unknown(&GroupsCountOn(ClusterId::ZERO, group)));
    assert!(is_unknown(&GroupAcknowledge::new(group)) && is_unknown(&MovesConfirm(vec![])));
    assert!(!is_unknown(&OptionsRequest::new(group, None)));
}
