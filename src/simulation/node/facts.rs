//! Builds the `NodeFacts` of a simulated node: the identity and settings with which each of its shards is created.

use crate::node::node::Node;
use margay_engine::shard::NodeFacts;
use margay_types::ShardId;
use margay_wire::admin::{Durability, IoReport, IoSettings};

impl Node {
    pub(super) fn facts(&self, shard: ShardId) -> NodeFacts {
        NodeFacts {
            incarnation: self.incarnation,
            boot_id: self.current_boot_id(),
            address: self.address.clone(),
            version: "simulated".to_owned(),
            durability: Durability::Memory,
            driver: IoReport::default(),
            io: IoSettings {
                write_unit_bytes: 4096,
                in_flight_writes_max: 1,
                registered_buffers: false,
                sync: "virtual".to_owned(),
                device: "virtual".to_owned(),
            },
            raft: margay_raft::Options::default(),
            election_timeout_min: margay_types::Ticks::new(0),
            settings: Vec::new(),
            services: margay_wire::admin::Services::default(),
            is_bare_metal: self.is_bare_metal,
            // The delay before a leader hands leadership over to its group's preferred leader. It varies from process
            // to process, and two of its three values are much shorter than in production.
            rebalance_delay_ticks: match self.current_boot_id().number() % 3 {
                0 => 30,
                1 => 300,
                _ => margay_engine::limits::REBALANCE_DELAY_TICKS,
            },
            // Each process gets its own seed. The odd multiplier spreads the boot id over the higher bits.
            seed: self.seed
                ^ self
                    .current_boot_id()
                    .number()
                    .wrapping_mul(0xD134_2543_DE82_EF95),
            shard,
            shard_count: self.shard_count,
        }
    }
}
