//! A machine may look at the next commands, and nothing that it does there reaches its group.

use margay_machine::testing::Host;
use margay_machine::{
    Apply, CommandView, Commit, Context, Level, Machine, Never, OperationId, SequenceNumber,
    Upcoming, operations,
};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;

#[derive(Serialize, Deserialize)]
struct Echo(u8);

#[derive(Default)]
struct Curious(RefCell<Vec<u8>>);
operations! { Curious { command 1 Echo; stateless } }

impl Machine for Curious {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn look_ahead(&self, upcoming: &Upcoming<'_, Self>) {
        self.0
            .borrow_mut()
            .extend(upcoming.of::<Echo>().map(|it| it.0));
        panic!("it has seen enough");
    }
}

impl Apply<Echo> for Curious {
    type Output = u8;

    fn apply(&mut self, commit: Commit<Echo>, _: &mut Context<Self>) -> u8 {
        commit.command.0
    }
}

#[test]
fn it_sees_those_of_one_type_among_sixteen_and_its_panic_stops_nothing() {
    let (mut host, bytes) = (Host::<Curious>::new(), Vec::from_iter(0..40_u8));
    host.host().look_ahead(&|place| {
        *place += 1;
        Some(CommandView {
            session: None,
            sequence: SequenceNumber::new(0),
            acknowledged_below: SequenceNumber::new(0),
            operation: OperationId::new(u16::from(*place % 5 == 0)),
            level: Level::None,
            events_received: None,
            bytes: &bytes[*place..=*place],
        })
    });
    assert_eq!(*host.machine().0.borrow(), [5, 10, 15]);
    let session = host.open();
    assert_eq!(host.call(session, &Echo(7)), 7);
}
