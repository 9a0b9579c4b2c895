//! Checks the JSON object of a made-up run, key by key.

use super::*;
use crate::host::facts::Disk;

fn latency_us() -> LatencyUs {
    LatencyUs {
        min: 310.5,
        p50: 900.0,
        p90: 1_500.25,
        p99: 4_800.0,
        p999: 12_000.0,
        p9999: 48_000.0,
        max: 61_000.0,
    }
}

/// A run in which every part has a value.
pub(crate) fn report() -> Report {
    let latency_us = latency_us();
    let write = Operation {
        count: 1_000_000,
        errors: 0,
        unanswered: 0,
        per_s: 200_000.0,
        latency_us: Some(latency_us),
    };
    Report {
        schema: SCHEMA,
        margay: ServerVersion::parse("0.1.0 (4be1c02)"),
        host: host(),
        cluster: Topology {
            tls: false,
            spawned: true,
            nodes: 3,
            shards: 1,
            groups: 4,
            machine: "bench".to_owned(),
        },
        workload: workload(),
        operations: Operations {
            write: Some(write),
            read: None,
        },
        incomplete: None,
        server_cpu_us_per_operation: Some(4.5),
        client_cpu_us_per_operation: Some(0.9),
        client_busy: Some(0.35),
        client_stalled_s: None,
        server_rss_bytes_max: Some(123_000_000),
        log_bytes_per_operation: Some(1_536.5),
        floor: Some(FloorUs {
            sync_write_us_p50: 380.0,
            round_trip_us_p50: 21.0,
        }),
        durable: Some("proven".to_owned()),
        driver: None,
        check: Some(CheckReport {
            commands: 1_200_345,
            items: None,
            applied_exactly_once: true,
            replicas_agree: true,
            index: 300_112,
            replicas: 3,
            members: 3,
            effect_chain: "5c1e90a2b3c4d5e6".to_owned(),
            repeated: 1_199,
        }),
        per_second: vec![PerSecond {
            second: 1,
            per_s: 200_000.0,
            p99_us: Some(4_800.0),
            max_us: Some(61_000.0),
        }],
        ..Report::default()
    }
}

fn workload() -> WorkloadShape {
    WorkloadShape {
        keys: None,
        key_bytes: None,
        skew: None,
        clients: 64,
        in_flight: 16,
        size_bytes: 256,
        reads: 0.0,
        level: "linearizable".to_owned(),
        read_from: "leader".to_owned(),
        rate_per_s: None,
        arrival: None,
        warmup_s: 1.0,
        duration_s: 5.0,
        connections: 8,
        threads: 1,
        ..WorkloadShape::default()
    }
}

fn host() -> Host {
    Host {
        kernel: "6.18".to_owned(),
        cores: 2,
        cpu: "Fast 9000".to_owned(),
        disk: Some(Disk {
            path: "/tmp/margay-8k2f".to_owned(),
            file_system: "ext4".to_owned(),
            write_cache: Some("write back".to_owned()),
            fua: Some(false),
        }),
        is_virtual: true,
    }
}

#[test]
fn the_object_has_the_keys_that_scripts_rest_on() {
    let golden = concat!(
        r#"{"schema":1,"margay":{"version":"0.1.0","commit":"4be1c02"},"#,
        r#""host":{"kernel":"6.18","cores":2,"cpu":"Fast 9000","disk":{"path":"/tmp/margay-8k2f","#,
        r#""file_system":"ext4","write_cache":"write back","fua":false},"virtual":true},"#,
        r#""cluster":{"spawned":true,"nodes":3,"shards":1,"groups":4,"machine":"bench"},"#,
        r#""workload":{"clients":64,"in_flight":16,"size_bytes":256,"reads":0.0,"#,
        r#""level":"linearizable","read_from":"leader","rate_per_s":null,"arrival":null,"warmup_s":1.0,"#,
        r#""duration_s":5.0,"connections":8,"threads":1,"patience_s":null,"fault":[]},"#,
        r#""operations":{"write":{"count":1000000,"errors":0,"unanswered":0,"per_s":200000.0,"#,
        r#""latency_us":{"min":310.5,"p50":900.0,"p90":1500.25,"p99":4800.0,"p999":12000.0,"#,
        r#""p9999":48000.0,"max":61000.0}}},"server_cpu_us_per_operation":4.5,"#,
        r#""client_cpu_us_per_operation":0.9,"client_busy":0.35,"server_rss_bytes_max":123000000,"#,
        r#""log_bytes_per_operation":1536.5,"#,
        r#""floor":{"sync_write_us_p50":380.0,"round_trip_us_p50":21.0},"durable":"proven","#,
        r#""check":{"commands":1200345,"applied_exactly_once":true,"replicas_agree":true,"#,
        r#""index":300112,"replicas":3,"members":3,"effect_chain":"5c1e90a2b3c4d5e6","repeated":1199},"#,
        r#""per_second":[{"second":1,"per_s":200000.0,"p99_us":4800.0,"max_us":61000.0}]}"#,
    );
    assert_eq!(report().json(), golden);
}

#[test]
fn a_key_that_cannot_be_filled_is_absent() {
    let mut report = report();
    report.floor = None;
    report.check = None;
    report.durable = None;
    report.server_cpu_us_per_operation = None;
    report.log_bytes_per_operation = None;
    let json = report.json();
    for key in [
        "floor",
        "check",
        "durable",
        "server_cpu",
        "generator",
        "log_bytes",
    ] {
        assert!(!json.contains(&format!("\"{key}")), "{key}");
    }
}

/// The same run in an open loop, with some reads.
pub(crate) fn open_report() -> Report {
    let mut report = report();
    report.workload.rate_per_s = Some(200_000);
    report.workload.arrival = Some("poisson".to_owned());
    report.workload.reads = 0.25;
    report.operations.read = report.operations.write;
    let punctuality = Punctuality {
        late_us_p99: 62.5,
        late_us_max: 80.0,
        late_count: 1_204,
        waited_count: 1_100,
        unsent_count: 0,
    };
    report.generator = Some(GeneratorReport::new(
        punctuality,
        (0, Some(0.5)),
        &report.operations,
    ));
    report
}

#[test]
fn an_open_loop_tells_its_rate_and_how_late_the_generator_was() {
    let json = open_report().json();
    for part in [
        r#""reads":0.25,"level":"linearizable","read_from":"leader","rate_per_s":200000,"arrival":"poisson","#,
        r#""generator":{"late_us_p99":62.5,"late_us_max":80.0,"valid":true,"late_count":1204,"waited_count":1100,"#,
        r#""unsent_count":0,"refused_count":0},"#,
    ] {
        assert!(json.contains(part), "{part} is not in {json}");
    }
}

#[test]
fn a_kind_of_which_nothing_was_done_has_no_part_in_the_verdict() {
    let punctuality = Punctuality {
        late_us_p99: 62.5,
        late_us_max: 80.0,
        late_count: 0,
        waited_count: 0,
        unsent_count: 0,
    };
    let mut operations = open_report().operations;
    operations.read = Some(Operation::new(Latencies::default(), 0, 1.0));
    assert!(GeneratorReport::new(punctuality, (0, Some(0.5)), &operations).valid);
    operations.write = None;
    assert!(!GeneratorReport::new(punctuality, (0, Some(0.5)), &operations).valid);
}

/// The generator has no time left, although the cluster does. Sends leave on time after each check of the clock, but
/// these checks are rare.
#[test]
fn a_generator_without_time_or_with_sends_that_never_left_measures_itself() {
    let on_time = Punctuality {
        late_us_p99: 10.0,
        late_us_max: 80.0,
        late_count: 0,
        waited_count: 900_000,
        unsent_count: 0,
    };
    let operations = open_report().operations;
    let is_valid =
        |punctuality, busy| GeneratorReport::new(punctuality, (0, busy), &operations).valid;
    assert!(is_valid(on_time, Some(0.89)) && is_valid(on_time, None));
    assert!(!is_valid(on_time, Some(0.91)));
    let missing = |unsent_count| Punctuality {
        unsent_count,
        ..on_time
    };
    // Two million operations were answered.
    assert!(is_valid(missing(20_000), Some(0.5)));
    assert!(!is_valid(missing(21_000), Some(0.5)));
}

#[test]
fn a_version_may_come_without_a_commit() {
    let margay = ServerVersion::parse("0.1.0");
    assert_eq!((margay.version.as_str(), margay.commit), ("0.1.0", None));
}

#[test]
fn verdicts_are_ordered_from_valid_to_invalid() {
    let changes: [fn(&mut Report); 5] = [
        |_| {},
        |it| it.host_busy = None,
        |it| it.host_busy = Some(0.99),
        |it| it.unoptimised = vec!["margay".to_owned()],
        |it| it.incomplete = Some("stopped".to_owned()),
    ];
    let severities = changes.map(|change| {
        let mut report = Report {
            host_busy: Some(0.5),
            ..open_report()
        };
        change(&mut report);
        crate::reports::verdict::of(&report, &Ok(())).severity()
    });
    assert_eq!(severities, [0, 1, 2, 3, 4]);
}
