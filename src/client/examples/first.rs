//! A first program: writes a value under a key, and reads it back.
//!
//! ```text
//!   cargo run -p margay-client --example first -- kv
//! ```
//!
//! The argument is a keyspace that runs the state machine `map`. `margay dev -n 3` creates such a keyspace, named `kv`.
//! The addresses of the nodes are read from `MARGAY_ENDPOINTS`. If that is not set, the program connects to
//! `127.0.0.1:7400`.

use margay_client::resources::map::{Get, Map, Put};
use margay_client::{Client, QueryLevel};
use std::env;
use std::error::Error;

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout, reason = "a program for people")]
async fn main() -> Result<(), Box<dyn Error>> {
    let keyspace = env::args().nth(1).ok_or("which keyspace?")?;
    let nodes = env::var("MARGAY_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:7400".to_owned());
    let client = Client::connect(&nodes).await?;
    let map = client.keyspace::<Map>(&keyspace).await?;

    let (key, value) = (b"greeting", b"hello");
    // The first `?` handles errors of the call. The second handles errors of the state machine, here a full map.
    let written = map.of(key).call(&Put { key, value }).await??;
    println!("wrote version {}", written.version);

    // The answer owns the received bytes. `answer.value()` decodes them into a value that borrows from the answer.
    let answer = map
        .of(key)
        .ask(&Get { key }, QueryLevel::Linearizable)
        .await?;
    if let Some(found) = answer.value()? {
        println!("greeting is {:?}", String::from_utf8_lossy(found.value));
    }
    client.close().await?;
    Ok(())
}
