//! Real nodes on loopback: processes, sockets, disks, and kills.
//!
//! * `harness` — nodes as processes, and a load that proves exactly-once by the outputs.
//! * `addresses` — nodes that are not where they are looked for.
//! * `following` — clients while all nodes are replaced, and beside another cluster.
//! * `formation` — a cluster comes to be, and serves.
//! * `founding` — nodes that form their cluster by themselves, and those that must not.
//! * `growth` — a cluster of one node grows, and its keyspaces get more replicas.
//! * `dev` — a cluster in the foreground, from one command.
//! * `operators` — what operators are told while nodes come and go.
//! * `failures` — nodes are killed and stopped under load.
//! * `clocks`, `slewed_clocks` — clocks that tell another time after a restart, or run at another rate.
//! * `half_open` — machines that vanish without a word.
//! * `events` — thousands of sessions that listen, while nodes and connections fail.
//! * `locks`, `lock_histories` — commands under `margay lock`, and histories that Porcupine judges.
//! * `lock_wrapper`, `lock_guards` — `margay lock` among terminals and other wrappers, and the lock of the library.
//! * `queues` — work queues, from the shell and from both clients.
//! * `read_histories`, `readers` — reads of all levels at all replicas under faults; passive replicas, and tokens.
//! * `own_sessions` — sessions that tell how they stand, with threads and on Tokio.
//! * `manual` — the client programs of the manual, and its first commands for operators.
//! * `keyed` — a program that writes by key into several groups.
//! * `kv_revisions`, `kv_programs` — the machine `kv` from `margay kv`, and the watcher and lease of the library.
//! * `etcd` — the etcd door, by JSON and by gRPC.
//! * `many_groups` — a thousand groups, and restarts.
//! * `bootstraps` — bootstraps in the middle of which somebody dies.
//! * `crowds` — large answers, and thousands of sessions that come back at once.
//! * `deletions` — a keyspace that is deleted while a node is away.
//! * `descriptors` — processes that may open few files.
//! * `directories` — data directories that are taken away, or refuse.
//! * `copies`, `damaged_frames` — copies of data directories, and bits that flip in the network.
//! * `outages` — what verbs say that they would stop or lose.
//! * `moments` — backups of one moment.
//! * `walk` — random verbs and faults.
//! * `containers` — process 1, refused system calls, both families of addresses, and published ports.
//! * `names` — peers whose names do not resolve.
//! * `other_sessions` — clients that speak for the sessions of others.
//! * `pauses` — a leader whose time stands still for a while.
//! * `full_disk` — a node on a disk that has no room left.
//! * `hostile_peers` — connections that pass for one of us.
//! * `measurements` — what the load generator tells of runs that do not go well.
//! * `backups` — keyspaces that are saved and restored.
//! * `readme` — the commands of README.md.
//! * `history` — what the log of a node tells, and what operators watch.
//! * `monitoring` — metrics, probes and the page, also for Prometheus and a browser.
//! * `open_loop` — the load generator at a given rate.
//! * `studies` — its faults, threads, sweeps and pages.
//! * `hosts` — offline cores, quotas, disks that are not durable, and root.
//! * `security` — TLS, roles and the audit.
//! * `service` — the generated unit, what a node tells systemd, and what it waits for.
//! * `shards` — nodes with several cores each.
//! * `space` — much data, small segments, checkpoints.
//! * `replacing` — replicas that are replaced.
//! * `streams` — nodes that get the state of the others.
//! * `kept` — the entries of a queue reach a new member, and are repaired.
//! * `flips` — three nodes with a damaged byte each.
//! * `older_disks` — a data directory that goes back in time.
//! * `recovering` — groups that have lost their quorum for good.
//! * `refusals` — hosts that are not fit, and operators who err.
//! * `inspect` — the files of nodes that do not run, whole and damaged.
//! * `drivers` — epoll, buffered files, copy on write, and small disks.
//! * `sandbox` — a process without io_uring.
//! * `starts` — starts that are interrupted.
//! * `strangers` — bytes that are not ours.

mod harness;

mod addresses;
mod background;
mod backups;
mod bootstraps;
mod bundles;
mod clocks;
mod containers;
mod copies;
mod crowds;
mod damaged_frames;
mod deletions;
mod descriptors;
mod dev;
mod directories;
mod drivers;
#[cfg(feature = "etcd")]
mod dropped_calls;
mod etcd;
mod events;
mod executor_pauses;
mod failures;
mod flips;
mod following;
mod formation;
mod founding;
mod full_disk;
mod growth;
mod half_open;
mod health;
mod history;
mod hostile_peers;
mod hosts;
mod inspect;
mod kept;
mod keyed;
mod kv_programs;
mod kv_revisions;
mod large_loads;
mod lock_guards;
mod lock_histories;
mod lock_wrapper;
mod locks;
mod lost_entries;
mod manual;
mod many_groups;
mod measurements;
mod memory;
mod moments;
mod monitoring;
mod moves;
mod names;
mod nodes;
mod older_disks;
mod open_loop;
mod operators;
mod other_sessions;
mod outages;
mod own_sessions;
mod pauses;
mod queues;
mod read_histories;
mod readers;
mod readme;
mod rebooting;
mod recovering;
mod refusals;
mod replacing;
mod rivals;
mod sandbox;
mod security;
mod service;
mod shards;
mod slewed_clocks;
mod space;
mod starts;
mod strangers;
mod streams;
mod studies;
mod timeouts;
mod tokens_in_shell;
mod unread_output;
mod utilisation;
mod walk;
mod watches;
