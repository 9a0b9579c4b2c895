//! The same with Tokio, and two visits.

use margay_client::Client;
use std::error::Error;
use std::time::Duration;

use visits::{Visit, Visits};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect(&std::env::var("MARGAY_ENDPOINTS")?).await?;
    // Longer than the default, so that a call outlasts an election on a slow machine.
    let client = client.within(Duration::from_secs(30));
    let visits = client.session::<Visits>("visits").await?;
    let first = visits.call(&Visit).await?;
    println!("{first} {}", visits.call(&Visit).await?);
    Ok(())
}
