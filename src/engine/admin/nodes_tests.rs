use super::*;
use crate::admin::system::Founding;
use core::assert_matches;
use margay_machine::{Decode, Machine, Residual};
use margay_wire::genesis::{Genesis, GenesisNode};

fn id(number: u16) -> Incarnation {
    let mut bytes = [1; 16];
    bytes[..2].copy_from_slice(&number.to_be_bytes());
    Incarnation::new(bytes)
}

fn founding(count: u16) -> Founding {
    let node = |number| GenesisNode {
        incarnation: id(number),
        address: format!("host{number}:1"),
        shards: 1,
    };
    let genesis = Genesis::new("one".to_owned(), (1..=count).map(node).collect());
    Founding::decode(&genesis.unwrap().encode()).unwrap()
}

fn change(system: &mut System, change: NodeChange) -> Result<(), NodeRefusal> {
    let table = system.table_after(change, system.table().changed.next())?;
    system.put_table(table);
    Ok(())
}

fn join(number: u16) -> NodeChange {
    NodeChange::Join {
        incarnation: id(number),
        address: format!("host{number}:1"),
        shards: 2,
        zone: String::new(),
    }
}

fn numbers(system: &System) -> Vec<u16> {
    system.nodes.iter().map(|it| it.node.number()).collect()
}

#[test]
fn a_number_is_never_used_again_and_a_gone_node_never_returns() {
    let mut system = System::new(founding(2));
    for step in [join(3), join(3), NodeChange::Remove(id(3)), join(4)] {
        change(&mut system, step).unwrap();
    }
    let mut system = System::restore(founding(2), system.freeze());
    assert_eq!(numbers(&system), [1, 2, 4]);
    for step in [join(3), NodeChange::Undrain(id(3))] {
        let refused = change(&mut system, step);
        assert_matches!(refused, Err(NodeRefusal::State(_)));
    }
}

#[test]
fn a_cluster_has_at_most_64_nodes() {
    let mut system = System::new(founding(1));
    (2..=64).for_each(|number| change(&mut system, join(number)).unwrap());
    assert_eq!(change(&mut system, join(65)), Err(NodeRefusal::Full));
    assert_eq!(change(&mut system, join(64)), Ok(()));
}

#[test]
fn old_tombstones_make_room() {
    let mut table = System::new(founding(1)).table();
    for number in 2..1_100 {
        table.change(join(number), Index::ZERO).unwrap();
        table.row(id(number)).unwrap().end_as(NodeEnd::Left);
    }
    assert_eq!(table.rows.len(), NODE_ROWS_MAX);
    assert_eq!(table.rows.last().unwrap().node.number(), 1_099);
    assert_eq!(table.live_rows().count(), 1);
}

#[test]
fn the_last_node_stays() {
    let mut system = System::new(founding(2));
    change(&mut system, NodeChange::Leave(id(1))).unwrap();
    let last = Err(NodeRefusal::LastNode);
    assert_eq!(change(&mut system, NodeChange::Leave(id(2))), last);
    assert!(change(&mut system, NodeChange::Release(id(2))).is_err());
    change(&mut system, NodeChange::Release(id(1))).unwrap();
    assert_eq!(change(&mut system, NodeChange::Remove(id(2))), last);
}

#[test]
fn nodes_can_swap_addresses_but_not_share_one() {
    let mut system = System::new(founding(2));
    let rows = system.rows();
    let to = |at: usize, address: &str| NodeAddress::next(&rows[at], address.to_owned());
    let shared = change(&mut system, NodeChange::Move(vec![to(0, "host2:1")]));
    assert_eq!(shared, Err(NodeRefusal::AddressTaken(rows[1].clone())));
    let swap = NodeChange::Move(vec![to(0, "host2:1"), to(1, "host1:1")]);
    change(&mut system, swap).unwrap();
    let late = change(&mut system, NodeChange::Move(vec![to(0, "host9:1")]));
    assert_matches!(late, Err(NodeRefusal::MovedMeanwhile(_)));
    assert_eq!(system.nodes[0].address, "host2:1");
}

#[test]
fn a_merge_takes_over_rows_and_tombstones_and_counts_on_above_them() {
    let (mut kept, mut other) = (System::new(founding(3)), System::new(founding(3)));
    for step in [join(4), join(5), NodeChange::Remove(id(2))] {
        change(&mut other, step).unwrap();
    }
    let (rows, lost) = (other.table().rows, vec![id(3), id(5)]);
    let merge = NodeChange::Merge { rows, lost };
    change(&mut kept, merge.clone()).unwrap();
    let once = kept.table();
    change(&mut kept, merge).unwrap();
    assert_eq!(kept.table(), once);
    change(&mut kept, join(9)).unwrap();
    assert_eq!(numbers(&kept), [1, 4, 6]);
}
