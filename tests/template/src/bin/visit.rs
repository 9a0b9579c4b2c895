//! A program that waits for each answer.

use margay_client::sync::Client;
use std::error::Error;
use std::time::Duration;

use visits::{Visit, Visits};

fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect(&std::env::var("MARGAY_ENDPOINTS")?)?;
    // Longer than the default, so that a call outlasts an election on a slow machine.
    let client = client.within(Duration::from_secs(30));
    let visits = client.session::<Visits>("visits")?;
    println!("{}", visits.call(&Visit)?);
    Ok(())
}
