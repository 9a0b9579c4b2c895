use super::*;
use margay_client::options::Options;
use margay_client::protocol::{Protocol, Question};
use margay_machine::Encode;
use margay_resources::bench::Total;
use margay_types::{ClientId, OperationId};
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;

const GROUP: GroupId = GroupId::new(1);

/// A client reads the total of its group, outside its session. The session is lost and another one is opened. Then the
/// answer arrives: it still belongs to the client, and leaves nothing under way.
#[test]
fn a_read_outlives_the_session_of_its_client() {
    let address = "127.0.0.1:1".to_owned();
    let mut protocol = Protocol::new(Options::default(), vec![address], ClientId::ZERO, 1);
    let client = ClientState::new(protocol.open_session(GROUP), GROUP, 1);
    let session = client.key;
    let check = Checker::new(&[GROUP], 1);
    let mut states = ClientStates::new(vec![client], Workload::new(8, 1.0, 1), check);
    states.use_total_reads(true);
    let question = Question {
        session: None,
        group: GROUP,
        operation: OperationId::new(2),
        level: QueryLevel::Linearizable,
        deadline_ns: u64::MAX,
    };
    let query = protocol.ask(question, |out| Total {}.encode(out));
    states.on_read_issued(0, query, 5);
    let refusal = Refusal::SessionExpired;
    states.open_count = 1;
    states.on_completion(Completion::Lost { session, refusal }, 6);
    states.reopen(0, protocol.open_session(GROUP));
    assert_eq!(states.outstanding(), 1);
    let answered = Completion::Query {
        query,
        index: Index::new(9),
        outcome: Outcome::Done(&[0; 8]),
    };
    states.on_completion(answered, 7);
    assert_eq!(states.outstanding(), 0);
}
