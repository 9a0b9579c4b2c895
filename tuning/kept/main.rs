//! Measures what kept entries cost in disk space, writes, memory and restart time, on real nodes.
//!
//! ```text
//! cargo build --release --example kept
//! target/release/examples/kept measure [SCENE..] [--scale 0.1]
//! ```
//!
//! Without `measure` it is the server that those nodes run: the ready machines, and those of `machines`.
//! `tuning/figures.md` describes the scenes. Whatever goes wrong is a panic, which shows the logs of the nodes.

#![expect(clippy::print_stdout, reason = "the figures are its result")]

mod allocator;
mod machines;
mod nodes;
mod pipe;
mod queues;
mod restart;
mod values;

use clap::{Parser, ValueEnum, value_parser};
use machines::{Handles, Values};
use margay_client::clock::now_ns;
use nodes::{Setup, seconds_since};
use std::path::PathBuf;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: allocator::Counting = allocator::Counting;

/// Measures what kept entries cost. Each scene starts nodes on loopback, and removes them.
#[derive(Debug, Parser)]
#[command(name = "kept measure")]
struct Arguments {
    /// What to measure [default: all]
    scenes: Vec<Scene>,

    /// Share of the full sizes, from 0.001 to 1
    #[arg(long, default_value_t = 1.0, value_parser = scale)]
    scale: f64,

    /// Size of the segments of the logs
    #[arg(long, value_name = "MIB", default_value_t = 64)]
    #[arg(value_parser = value_parser!(u64).range(8..=1_024))]
    segment: u64,

    /// Directory on the disk to measure [default: the directory for temporary files]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scene {
    /// 20 GiB pass an item that is never acknowledged
    Stuck,
    /// 2 GiB of values in a `kept::Map`, of which a tenth is overwritten
    KeptMap,
    /// The same in `map`
    Map,
    /// Items of 1 KiB pass a queue with 1,024 outstanding
    Flow,
    /// A node with 10 million live entries restarts
    Restart,
    /// A wiped member of a 2 GiB queue is refilled through kills
    Refill,
}

fn scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok().filter(|it| (0.001..=1.0).contains(it));
    scale.ok_or("a scale is from 0.001 to 1")
}

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|it| it == "measure") {
        measure(Arguments::parse_from(std::env::args_os().skip(1)));
        return ExitCode::SUCCESS;
    }
    margay::Server::new()
        .ready_machines()
        .machine::<Values>("values")
        .machine::<Handles>("handles")
        .main()
}

fn measure(arguments: Arguments) {
    let setup = Setup {
        scale: arguments.scale,
        segment_bytes: arguments.segment << 20,
        parent: arguments.data.unwrap_or_else(std::env::temp_dir),
    };
    let scenes = match &arguments.scenes[..] {
        [] => Scene::value_variants(),
        chosen => chosen,
    };
    for scene in scenes {
        let name = scene.to_possible_value().expect("none is hidden");
        let (scale, segment) = (arguments.scale, arguments.segment);
        println!(
            "{}, at scale {scale}, with segments of {segment} MiB",
            name.get_name()
        );
        let began_ns = now_ns();
        match scene {
            Scene::Stuck => queues::stuck(&setup),
            Scene::KeptMap => values::in_kept_map(&setup),
            Scene::Map => values::in_map(&setup),
            Scene::Flow => queues::flow(&setup),
            Scene::Restart => restart::restart(&setup),
            Scene::Refill => queues::refill(&setup),
        }
        println!("  took {:.0} s", seconds_since(began_ns));
    }
}
