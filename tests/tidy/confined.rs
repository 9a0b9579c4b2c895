//! Words that belong to one place: whoever needs a socket, a file, a clock or `unsafe` elsewhere needs a seam.

use crate::source::{Finding, Source, demand_nothing, rust_files, words};

/// A word, where it may stand, and why there.
struct Confined {
    word: &'static str,
    places: &'static [&'static str],
    reason: &'static str,
}

/// Why nobody looks at the wall clock: it is set, and jumps.
const WALL_CLOCK: &str = "no wall clock decides anything of a group; it names folders of reports, \
                          dates backups and the audit, and ends certificates";

const CONFINED: [Confined; 13] = [
    Confined {
        word: "glommio::",
        places: &["src/node/runtime/", "src/client/drivers/glommio.rs"],
        reason: "executors are the runtime's; the client has a driver for users of glommio",
    },
    Confined {
        word: "io_uring::",
        places: &["src/node/runtime/", "tuning/bare_append/"],
        reason: "one ring per core; `tuning` measures the bare machine",
    },
    Confined {
        word: "std::fs",
        places: &[
            "src/node/runtime/",
            "src/command/",
            "src/client/input/file.rs",
            // Only `restore` and `backup verify` call it.
            "src/doors/etcd/snapshot/member_log.rs",
            "src/node/config/",
            "src/tls/files.rs",
            "src/tls/tests.rs",
            "src/testing/",
            "src/types/mutant/choice.rs",
            "loadgen/",
            "tests/",
            "tuning/bare_append/",
            "tuning/kept/",
        ],
        reason: "the server's files go through `storage::Disk`; commands are ordinary programs",
    },
    Confined {
        word: "std::net",
        places: &[
            "src/node/runtime/",
            "src/command/",
            "src/client/drivers/epoll.rs",
            "src/node/monitor/",
            "src/doors/",
            "src/client/look_up.rs",
            "src/client/operator/",
            "src/client/fake_server.rs",
            "src/testing/port.rs",
            "loadgen/",
            "tests/",
            "tuning/bare_append/",
        ],
        reason: "sockets belong to drivers; everything else takes bytes",
    },
    Confined {
        word: "Instant::now",
        places: &[
            "src/node/runtime/clock.rs",
            "src/machine/testing/law.rs",
            "src/machine/testing/shrinker.rs",
            "src/machine/tests/mistakes.rs",
            "src/client/examples/",
            "tests/cluster/",
            "tests/gateway/",
            "tuning/bare_append/",
        ],
        reason: "time is an input",
    },
    Confined {
        word: "SystemTime",
        // They show the time of a round of a watch and of a backup.
        places: &[
            "src/command/terminal/watch_output.rs",
            "src/command/verbs/backup/manifest.rs",
        ],
        reason: WALL_CLOCK,
    },
    Confined {
        word: "UNIX_EPOCH",
        places: &[
            "loadgen/latency/interval_log.rs",
            // `--start-at`, by which generators on several hosts begin together.
            "loadgen/plan/part.rs",
            "src/command/terminal/quantity.rs",
            "src/tls/certificate.rs",
        ],
        reason: WALL_CLOCK,
    },
    Confined {
        word: "ClockId::Realtime",
        places: &["loadgen/reports/directory.rs", "src/node/runtime/clock.rs"],
        reason: WALL_CLOCK,
    },
    Confined {
        word: "ClockId::RealtimeCoarse",
        places: &[],
        reason: WALL_CLOCK,
    },
    Confined {
        word: "CLOCK_REALTIME",
        places: &[],
        reason: WALL_CLOCK,
    },
    Confined {
        word: "clock_gettime",
        places: &[
            "src/node/runtime/clock.rs",
            "src/client/clock.rs",
            "loadgen/reports/directory.rs",
        ],
        reason: "each side has one clock, and time is an input to the rest",
    },
    Confined {
        word: "tokio",
        places: &[
            "src/node/monitor/",
            "src/client/lib.rs",
            "src/client/asynchronous/",
            "src/client/drivers/tokio/",
            "src/client/drivers/mod.rs",
            "src/client/examples/",
            "src/doors/",
            "tests/authors/main.rs",
            "tests/cluster/etcd/grpc.rs",
            "tests/cluster/watches.rs",
            "tests/cluster/dropped_calls.rs",
            "tests/cluster/kv_programs.rs",
            "tests/cluster/lock_guards.rs",
            "tests/cluster/own_sessions.rs",
            "tests/cluster/queues.rs",
            "tests/cluster/security/roles.rs",
            "tests/released/0c491be/",
            "tests/released/3f5461bd/",
            "tests/released/12bf19bc/",
            "tests/template/",
        ],
        reason: "a shard never waits for another executor; the client has a driver for its users",
    },
    Confined {
        word: "unsafe",
        places: &[
            "src/types/checksum.rs",
            "src/machine/shared/prefetch.rs",
            "src/engine/storage/device/block.rs",
            "src/node/runtime/kernel/ring.rs",
            "src/node/runtime/kernel/uring.rs",
            "src/node/runtime/kernel/files.rs",
            "src/node/runtime/kernel/buffers.rs",
            "src/node/runtime/kernel/priority.rs",
            "src/node/runtime/sockets/tcp_state.rs",
            "src/node/runtime/host/allocator.rs",
            "src/node/runtime/host/copy_on_write.rs",
            "tests/fuzz/decoders/allocator.rs",
            "tuning/bare_append/ring.rs",
            "tuning/instructions/allocator.rs",
            "tuning/kept/allocator.rs",
        ],
        reason: "aligned memory, what the kernel does behind the compiler's back, the allocator, and intrinsics",
    },
];

const REMEDY: &str = "use the seam, or name the file with its reason in tests/tidy/confined.rs";

fn confined_words(source: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    for confined in &CONFINED {
        if source.is_in(confined.places) {
            continue;
        }
        for (line, code) in source.code_lines() {
            if words(code, confined.word).next().is_some() {
                let rule = format!("`{}` does not belong here", confined.word);
                findings.push(source.finding(line, rule, REMEDY));
            }
        }
    }
    findings
}

#[test]
fn confined_words_stay_where_they_belong() {
    let findings: Vec<Finding> = rust_files().iter().flat_map(confined_words).collect();
    demand_nothing(&findings);
}

/// The files that apply or read stored data, and so may name rules below `Rules::FLOOR`.
const READERS_OF_OLD_DATA: &[&str] = &[
    "src/command/verbs/bootstrap/mod.rs",
    "src/engine/admin/",
    "src/engine/shard/control/nodes/legacy_replacements.rs",
    "src/engine/shard/control/nodes/mod.rs",
    "src/engine/shard/replica/checkpoint/",
    "src/engine/shard/replica/group/mod.rs",
    "src/engine/shard/replica/skip.rs",
    "src/engine/shard/stored/",
    "src/engine/shard/turn/membership/census.rs",
    "src/machine/",
    "src/resources/",
    "src/simulation/",
    "src/wire/",
    "tests/",
];

#[test]
fn only_readers_of_old_data_name_old_rules() {
    let old = "FIRST SLOTS HEALING EVENTS MEMBERS READERS KEEPING RESTORING ACCESS TRUST GRACE";
    let mut findings = Vec::new();
    for source in rust_files()
        .iter()
        .filter(|it| !it.is_in(READERS_OF_OLD_DATA))
    {
        for (line, code) in source.code_lines() {
            if old
                .split(' ')
                .any(|it| code.contains(&format!("Rules::{it}")))
            {
                let rule = "live code names rules below the floor".to_owned();
                findings.push(source.finding(line, rule, "assume `Rules::FLOOR`"));
            }
        }
    }
    demand_nothing(&findings);
}

#[test]
fn every_confined_word_is_found_elsewhere_and_only_in_code() {
    for confined in &CONFINED {
        assert!(!confined.reason.is_empty());
        let text = format!("//! {w}\nfn f() {{ {w} }}\n", w = confined.word);
        let findings = confined_words(&Source::new("src/raft/role.rs", &text));
        assert_eq!(findings.len(), 1, "{}: {findings:?}", confined.word);
        assert_eq!(findings[0].line, 2);
    }
}

#[test]
fn a_confined_word_is_left_alone_in_its_place() {
    let text = "use std::fs; use glommio::X;";
    assert_eq!(
        confined_words(&Source::new("src/node/runtime/disk.rs", text)),
        []
    );
}
