//! Fills a keyspace that runs the state machine `map`, and prints the throughput. `tuning/state.py` uses this program
//! as its load.
//!
//! ```text
//!   MARGAY_ENDPOINTS=127.0.0.1:7400 cargo run --release -p margay-client --example fill -- kv 1500 1024
//! ```
//!
//! The arguments are the keyspace, the total size of keys and values in MiB, the size of each value in bytes, and
//! optionally the number of concurrent puts (128 by default). Keys have 16 bytes and are written in scattered order.

use margay_client::Options;
use margay_client::tokio::Client;
use margay_client::tokio::typed::Session;
use margay_resources::map::{Map, Put};
use std::collections::VecDeque;
use std::error::Error;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEY_BYTES: usize = 16;
/// The multiplier that scatters the keys. It is odd, so different numbers give different products modulo 2^64.
const SCATTER_MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;

/// Parses the command line argument at position `position` as a number. `name` is for error messages.
fn argument(position: usize, name: &str) -> Result<u64, Box<dyn Error>> {
    let text = std::env::args().nth(position);
    let text = text.ok_or_else(|| format!("{name} is missing"))?;
    text.parse()
        .map_err(|_| format!("{name}: {text} is no number").into())
}

/// Returns the key of the put with this number. The first half scatters the keys, and the second half is the number.
fn key(number: u64) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&number.wrapping_mul(SCATTER_MULTIPLIER).to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout, reason = "a program for people")]
#[expect(clippy::disallowed_methods, reason = "it measures")]
async fn main() -> Result<(), Box<dyn Error>> {
    let keyspace = std::env::args().nth(1).ok_or("which keyspace?")?;
    let (total_bytes, value_bytes) = (argument(2, "mebibytes")? << 20, argument(3, "value bytes")?);
    let in_flight_max = argument(4, "puts under way").unwrap_or(128);
    let endpoints: Vec<String> = std::env::var("MARGAY_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7400".to_owned())
        .split(',')
        .map(|endpoint| endpoint.trim().to_owned())
        .collect();
    let client = Client::connect(&endpoints, Options::default(), TIMEOUT).await?;
    let session = Session::<Map>::open(&client, &keyspace).await?;
    let value = vec![7; usize::try_from(value_bytes)?];
    let puts = total_bytes / (value_bytes + KEY_BYTES as u64);
    let (start, mut in_flight) = (Instant::now(), VecDeque::new());
    let (mut longest_put, mut last_report) = (Duration::ZERO, Instant::now());
    for number in 0..=puts + in_flight_max {
        if number < puts {
            let put = Put {
                key: &key(number),
                value: &value,
            };
            in_flight.push_back((Instant::now(), session.call(&put)));
        }
        if in_flight.len() as u64 >= in_flight_max || number >= puts {
            let Some((sent_at, call)) = in_flight.pop_front() else {
                break;
            };
            call.await?.map_err(|full| format!("no room: {full:?}"))?;
            longest_put = longest_put.max(sent_at.elapsed());
        }
        if last_report.elapsed() > Duration::from_secs(5) {
            println!("{number} of {puts} puts after {:.1?}", start.elapsed());
            last_report = Instant::now();
        }
    }
    let seconds = start.elapsed().as_secs_f64();
    println!(
        "{puts} puts in {seconds:.1} s: {:.0} a second, {:.1} MB/s; the longest took {longest_put:.1?}",
        puts as f64 / seconds,
        total_bytes as f64 / 1e6 / seconds,
    );
    session.close().await?;
    client.close().await?;
    Ok(())
}
