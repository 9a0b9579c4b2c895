//! Tests of the options, parsed from command lines.

use super::*;
use crate::plan::rate::{Arrival, Rate};
use crate::plan::reads::Level;
use crate::plan::sizing::ClusterSize;
use clap::error::ErrorKind;
use std::time::Duration;

fn parse(text: &str) -> Result<Run, ErrorKind> {
    let words = ["loadgen", "run"]
        .into_iter()
        .chain(text.split_whitespace());
    match Arguments::try_parse_from(words)
        .map_err(|error| error.kind())?
        .verb
    {
        LoadgenCommand::Run(run) => Ok(run),
        LoadgenCommand::Sweep(_)
        | LoadgenCommand::Scale(_)
        | LoadgenCommand::Tune(_)
        | LoadgenCommand::Merge(_)
        | LoadgenCommand::Compare(_)
        | LoadgenCommand::Report(_)
        | LoadgenCommand::Floor(_)
        | LoadgenCommand::Etcd(_) => {
            unreachable!("`run` was typed")
        }
    }
}

#[test]
fn without_an_endpoint_three_nodes_are_started_and_checked() {
    let run = parse("").expect("nothing is needed");
    assert_eq!(run.nodes_to_spawn(), Some(3));
    assert!(run.is_checked());
    assert_eq!((run.connections(), run.level()), (8, Level::Linearizable));
    let run = parse("-e n1:7400,n2:7400 --clients 3").expect("a cluster is given");
    assert_eq!((run.nodes_to_spawn(), run.endpoints.len()), (None, 2));
    assert!(!run.is_checked());
    assert_eq!(run.connections(), 3);
}

#[test]
fn the_benchmark_command_line_parses() {
    let line = "--size 256 --clients 64 --in-flight 16 --groups 1 --warmup 1s --duration 5s \
                --check --out somewhere -o json";
    let run = parse(line).expect("it is an interface");
    assert_eq!(
        (
            usize::from(run.in_flight) * run.clients() as usize,
            run.fixed_groups()
        ),
        (1_024, Some(1))
    );
    assert_eq!(run.duration, Duration::from_secs(5));
    assert_eq!((run.output, run.validate()), (Output::Json, Ok(())));
}

#[test]
fn addresses_sizes_and_times_use_the_common_syntax() {
    let run = parse("-e n1,[::1] --size 4KiB --duration 1m30s --warmup 0s");
    let run = run.expect("it makes sense");
    assert_eq!(run.endpoints, ["n1:7400", "[::1]:7400"]);
    assert_eq!((run.size, run.duration.as_secs()), (4_096, 90));
    for text in [
        "--size 1k",
        "--size 2MiB",
        "-e http://n1",
        "--duration 1000000d",
    ] {
        assert_eq!(parse(text), Err(ErrorKind::ValueValidation), "{text}");
    }
}

#[test]
fn unknown_or_out_of_range_options_are_a_usage_error() {
    assert_eq!(parse("--sise 3"), Err(ErrorKind::UnknownArgument));
    assert_eq!(parse("--size 7"), Err(ErrorKind::ValueValidation));
    assert_eq!(parse("--in-flight 1025"), Err(ErrorKind::ValueValidation));
    assert_eq!(parse("--reads 1.5"), Err(ErrorKind::ValueValidation));
    assert_eq!(parse("--reads NaN"), Err(ErrorKind::ValueValidation));
    assert_eq!(parse("--duration soon"), Err(ErrorKind::ValueValidation));
    for rate in ["0", "fast", "1.5", "-3", "200m"] {
        let refused = parse(&format!("--rate={rate}"));
        assert_eq!(refused, Err(ErrorKind::ValueValidation), "{rate}");
    }
    assert_eq!(
        parse("--rate 5k --arrival late"),
        Err(ErrorKind::InvalidValue)
    );
    assert_eq!(parse("-o xml"), Err(ErrorKind::InvalidValue));
}

#[test]
fn thread_shares_add_up_to_the_whole_load() {
    let run = parse("--threads 3 --clients 10 --rate 1001").expect("it makes sense");
    let parts = [0, 1, 2].map(|thread| run.thread_share(thread));
    let parts = parts.map(|it| (it.clients(), it.connections(), it.rate.unwrap().per_s()));
    assert_eq!(parts, [(4, 3, 334), (3, 3, 334), (3, 2, 333)]);
}

#[test]
fn options_that_contradict_each_other_are_a_usage_error() {
    let both = parse("-e n1:7400 --spawn 3");
    assert_eq!(both, Err(ErrorKind::ArgumentConflict));
    for text in [
        "--level causal",
        "--batch 4",
        "--keys 1M",
        "--machine map --keys 63",
        "--machine map --key-size 7",
        "--machine map --size 129KiB",
        "--machine kv --groups 2",
        "--machine queue --reads 0.5",
        "--machine queue --batch 1 --size 64KiB",
        "--machine queue --batch 1024 --size 1KiB",
        "--duration 0s",
        "--clients 2 --connections 3",
        "--arrival poisson",
        "--patience 1s",
        "--threads 3 --clients 2",
        "--threads 3 --connections 2",
        "--threads 3 --rate 2",
        "--threads 0",
        "--clients many",
        "--threads 3 --pin 0-1",
        "--pin 2-1",
        "--part 1/2 -e n1",
        "--part 1/2 --start-at 5",
        "--part 1/2 --start-at 5 -e n1 --clients 3 --threads 2",
        "--part 1/2 --start-at 5 -e n1 --rate 1",
        "--part 1/2 --start-at 5 -e n1 -o json",
        "--pair a",
        "--pair a,b,c",
        "--pair a,b --rounds 1",
        "--rounds 3",
        "--clients 64 --in-flight 1024 --size 1000000",
        "--set log.spares",
        "--set listen=127.0.0.1:1",
        "--b-profile vm -e n1",
        "--rounds 3 --server margay",
    ] {
        let validate = parse(text).map(|run| run.validate());
        assert!(!matches!(validate, Ok(Ok(()))), "{text}");
    }
    let open = parse("--rate 1.5M --arrival poisson").expect("it makes sense");
    assert_eq!(open.validate(), Ok(()));
    assert_eq!(open.rate.map(Rate::per_s), Some(1_500_000));
    assert_eq!(open.arrival(), Arrival::Poisson);
    let reads = parse("--reads 0.5 --level causal").expect("it makes sense");
    assert_eq!(reads.validate(), Ok(()));
}

#[test]
fn b_settings_make_a_pair_and_follow_the_common_settings() {
    let run = parse("--server m --rounds 2 --profile vm --set a=1 --b-set a=2").unwrap();
    let words = run
        .sides()
        .unwrap()
        .map(|it| it.nodes.arguments().join(" "));
    assert_eq!(
        words,
        ["--profile=vm --set=a=1", "--profile=vm --set=a=1 --set=a=2"]
    );
    assert_eq!(parse("--set a=1").unwrap().sides(), None);
}

#[test]
fn auto_never_contradicts_the_other_options() {
    let size = ClusterSize::new([56; 3].into_iter());
    for (text, expected) in [
        ("--threads auto --clients auto", (3_696, 32)),
        ("--threads auto --clients 5", (5, 5)),
        ("--threads auto --clients auto --connections 2", (3_696, 2)),
        (
            "--threads auto --clients auto --rate 9 --part 1/2 --start-at 5 -e n1",
            (3_696, 4),
        ),
        (
            "--threads auto --clients auto --machine map --keys 10",
            (10, 10),
        ),
        ("--clients auto --connections 4000", (4_032, 1)),
    ] {
        let run = parse(text).expect(text);
        let sized = run.sized(size, 168, 32);
        assert_eq!(
            (run.validate(), sized.validate()),
            (Ok(()), Ok(())),
            "{text}"
        );
        assert_eq!((sized.clients(), sized.threads()), expected, "{text}");
    }
}

#[test]
fn automatic_groups_get_a_keyspace_of_their_own() {
    let size = ClusterSize::new([4; 3].into_iter());
    for (text, name, groups) in [
        ("", "bench", 4),
        ("--groups auto", "bench-12", 12),
        ("--groups auto --keyspace mine", "mine", 12),
        ("--groups auto --machine kv", "bench-kv", 1),
    ] {
        let keyspace = parse(text).expect(text).keyspace_in(size);
        assert_eq!(keyspace, (name.to_owned(), groups));
    }
}

#[test]
fn the_shares_of_all_parts_add_up_to_the_whole_load() {
    let shares = [1, 2].map(|number| {
        let text = format!(
            "-e n1 --start-at 5 --part {number}/2 --clients 9 --rate 101 --machine map --keys 15"
        );
        let own = parse(&text).expect("it makes sense").part_share();
        (own.clients(), own.rate.unwrap().per_s(), own.target.keys())
    });
    assert_eq!(shares, [(5, 51, 8), (4, 50, 7)]);
}

#[test]
fn parts_with_different_threads_agree_on_the_clients() {
    let clients = [8, 48].map(|threads| {
        let run = parse(&format!(
            "-e n1 --start-at 5 --part 1/8 --clients auto --threads {threads}"
        ));
        run.expect("it makes sense")
            .sized(ClusterSize::new([56].into_iter()), 4, 64)
            .clients()
    });
    assert_eq!(clients, [256, 256]);
}
