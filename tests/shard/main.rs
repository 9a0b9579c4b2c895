//! Tests of shards on several nodes. They use real logs on virtual disks, and the tests carry the frames. One step is
//! one tick.
//!
//! Each test is one schedule in which the product once broke a promise.

#![expect(
    clippy::unwrap_used,
    reason = "a test that meets what it does not expect shall fail there"
)]

mod access;
mod appends;
mod askers;
mod backups;
mod births;
mod budgets;
mod builds;
mod caller;
mod changes;
mod checking;
mod client;
mod congestion;
mod damage;
mod deadlines;
mod deletions;
mod events;
mod exactly_once;
mod fairness;
mod feeds;
mod flips;
mod forgetting;
mod formation;
mod full_logs;
mod growing;
mod histories;
mod holds;
mod journal;
mod keeping;
mod large_states;
mod leases;
mod lineages;
mod lost_entries;
mod machine;
mod memory;
mod moving;
mod mutants;
mod nodes;
mod older_disks;
mod options;
mod overload;
mod pace;
mod pauses;
mod program;
mod programs;
mod readers;
mod reads;
mod reasons;
mod recovering;
mod renewals;
mod repacking;
mod replacing;
mod replays;
mod restarts;
mod resting;
mod restore_faults;
mod restore_steps;
mod restores;
mod reverts;
mod revocations;
mod rival_recoveries;
mod room;
mod serials;
mod sessions;
mod shelf;
mod silent_disk;
mod skips;
mod slots;
mod sole_voters;
mod spreading;
mod stopping;
mod stranger;
mod strangers;
mod streams;
mod timeouts;
mod twins;
mod unreadable;
mod upgrades;
mod world;
