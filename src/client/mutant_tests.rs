//! Checks that the client's own tests find bugs. Each rule is broken on purpose in a separate process, and the test
//! there must fail.

use margay_types::mutant::{self, Guard, Mutant};

/// The broken rule, and the test that must find it.
const BY_TEST: [(Mutant, &str); 1] = [(
    Mutant::OlderMapTaken,
    "protocol::state::router::tests::an_older_map_is_ignored",
)];

#[test]
fn a_broken_rule_of_the_client_turns_its_test_red() {
    mutant::demand_noticed(BY_TEST.map(|(mutant, test)| Guard::of(mutant, test)));
}
