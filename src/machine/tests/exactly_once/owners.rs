//! The principals to which sessions belong.

use super::{Group, opened};
use margay_machine::{Input, Rules, Settings};

#[test]
fn the_first_owner_of_a_session_stays_until_its_end_also_in_checkpoints() {
    let [first, second] = [7, 8].map(margay_types::PrincipalId::new);
    for (rules, owner) in [(Rules::ACCESS, Some(first)), (Rules::RESTORING, None)] {
        let mut group = Group::new();
        let settings = group.host.raised_settings(rules, 1).unwrap();
        group.apply(Input::Raise(Settings::decode(&settings).unwrap()));
        let session = opened(&mut group);
        let client = group.host.session(session).unwrap().client;
        for principal in [first, second] {
            let entry = margay_machine::Ownership::new(client, principal);
            group.apply(Input::decode(7, zerocopy::IntoBytes::as_bytes(&entry)).unwrap());
            group.rebuild();
            assert_eq!(group.host.owner_of(session), owner);
        }
        assert_eq!(
            group.host.sessions_owned_by(first),
            u32::from(owner.is_some())
        );
        group.apply(Input::Close(session));
        assert_eq!(
            (
                group.host.owner_of(session),
                group.host.sessions_owned_by(first)
            ),
            (None, 0)
        );
    }
}
