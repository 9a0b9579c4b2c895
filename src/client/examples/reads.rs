//! Measures one kind of read in the keyspace `kv`. `tuning/reads.py` uses this program as its load. There are three
//! arguments:
//!
//! * the kind of read, from the table below
//! * where to read: `leader` or `follower`
//! * the number of repetitions
//!
//! ```text
//!   MARGAY_ENDPOINTS=127.0.0.1:7400,.. cargo run --release -p margay-client --example reads -- own follower 1000
//! ```
//!
//! | kind | each repetition | printed result, in nanoseconds |
//! | --- | --- | --- |
//! | `own` | a put, then a `Sequential` read of that put | the median latency of the reads |
//! | `event` | a put of a watched key | the median time from the put's answer to its event |
//! | `bounded` | a `BoundedLinearizable` read | the median latency |
//! | `linearizable` | a `Linearizable` read | the median latency |
//! | `many` | a `Sequential` read, in one of 16 concurrent sessions | the total time of all reads |

use margay_client::clock::now_ns;
use margay_client::{Client, GroupId, QueryLevel, ReadAt, Session, operator};
use margay_resources::map::{Get, Map, Put, Reach, Watch};
use margay_wire::admin::{ReplicaRole, StatusRequest};
use std::time::Duration;
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const TIMEOUT: Duration = Duration::from_secs(10);
const SESSIONS: u64 = 16;
const KEY: &[u8] = b"measured";

/// Writes `KEY`, and returns its new version.
async fn put(session: &Session<Map>) -> Result<u64> {
    let (key, value) = (KEY, &[7; 256]);
    let written = session.call(&Put { key, value }).await?;
    Ok(written.map_err(|full| full.to_string())?.version)
}

/// Reads `KEY`, and returns the latency in nanoseconds. Fails unless the key has the expected `version`.
async fn read(session: &Session<Map>, level: QueryLevel, version: u64) -> Result<u64> {
    let start_ns = now_ns();
    let answer = session.ask(&Get { key: KEY }, level).await?;
    let latency_ns = now_ns() - start_ns;
    match answer.value()?.map(|found| found.version) == Some(version) {
        true => Ok(latency_ns),
        false => Err("a read has missed the last put".into()),
    }
}

/// Repeats a measurement of this `kind` in a new session, `count` times, and returns the median.
async fn measure_median_ns(kv: &Session<Map>, kind: &str, count: u64) -> Result<u64> {
    let session = kv.open().await?;
    let (version, mut events) = (put(&session).await?, session.events().await?);
    if kind == "event" {
        let (key, reach) = (KEY, Reach::Key);
        session.call(&Watch { key, reach }).await??;
    }
    let mut times_ns = Vec::new();
    for _ in 0..count {
        times_ns.push(match kind {
            "own" => read(&session, QueryLevel::Sequential, put(&session).await?).await?,
            "bounded" => read(&session, QueryLevel::BoundedLinearizable, version).await?,
            "linearizable" => read(&session, QueryLevel::Linearizable, version).await?,
            "event" => {
                let (version, answered_ns) = (put(&session).await?, now_ns());
                events.until(TIMEOUT, |it| it.version() == version).await?;
                now_ns() - answered_ns
            }
            _ => return Err(format!("no such kind: {kind}").into()),
        });
    }
    times_ns.sort_unstable();
    Ok(*times_ns.get(times_ns.len() / 2).ok_or("nothing was done")?)
}

/// Runs the kind `many`: spreads `count` reads over `SESSIONS` concurrent sessions, and returns the total time.
async fn measure_concurrent_ns(kv: &Session<Map>, count: u64) -> Result<u64> {
    let (version, start_ns) = (put(kv).await?, now_ns());
    let mut readers = JoinSet::<Result<()>>::new();
    for _ in 0..SESSIONS {
        let kv = kv.clone();
        readers.spawn(async move {
            let session = kv.open().await?;
            for _ in 0..count.div_ceil(SESSIONS) {
                read(&session, QueryLevel::Sequential, version).await?;
            }
            Ok(())
        });
    }
    while let Some(joined) = readers.join_next().await {
        joined??;
    }
    Ok(now_ns() - start_ns)
}

/// Returns the total number of requests received so far by the nodes that do not lead `group`.
fn requests_at_followers(endpoints: &str, group: GroupId) -> Result<u64> {
    let request = StatusRequest {
        from_group: group,
        groups_max: 1,
    };
    let mut requests = 0;
    for endpoint in endpoints.split(',') {
        let status = operator::status(endpoint, &request, TIMEOUT)?;
        let mut replicas = status.groups.iter();
        if !replicas.any(|it| it.group == group && it.role == ReplicaRole::Leader) {
            requests += status.shards.iter().map(|it| it.requests).sum::<u64>();
        }
    }
    Ok(requests)
}

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout, reason = "a program for people")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [kind, location, count] = &arguments[..] else {
        return Err("usage: reads KIND leader|follower COUNT".into());
    };
    let read_at = match location.as_str() {
        "leader" => ReadAt::Leader,
        "follower" => ReadAt::Follower,
        _ => return Err(format!("no such place: {location}").into()),
    };
    let (count, endpoints) = (count.parse()?, std::env::var("MARGAY_ENDPOINTS")?);
    let client = Client::connect(&endpoints).await?.within(TIMEOUT);
    let kv = client.read_at(read_at).session::<Map>("kv").await?;
    let before = requests_at_followers(&endpoints, kv.group())?;
    let time_ns = match kind.as_str() {
        "many" => measure_concurrent_ns(&kv, count).await?,
        kind => measure_median_ns(&kv, kind, count).await?,
    };
    // A session that should read at a follower may silently fall back to the leader. Detect that by counting the
    // followers' requests. Otherwise the leader's latency would be reported as a follower's.
    let after = requests_at_followers(&endpoints, kv.group())?;
    if read_at == ReadAt::Follower && kind != "event" && after < before + count {
        return Err("not all reads have gone to followers".into());
    }
    println!("{time_ns}");
    Ok(client.close().await?)
}
