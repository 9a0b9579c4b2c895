//! Submits the job with the id and the task of its arguments, whatever fails meanwhile.

use jobs::{Jobs, Submit};
use margay_client::{ClientError, sync::Client};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let argument = |place| std::env::args().nth(place).ok_or("usage: submit ID TASK");
    let job = Submit {
        id: argument(1)?.parse()?,
        priority: 0,
        task: argument(2)?,
    };
    let client = Client::connect(&std::env::var("MARGAY_ENDPOINTS")?)?;
    let jobs = client.session::<Jobs>("images")?;
    let output = loop {
        match jobs.call(&job) {
            Err(ClientError::OutcomeUnknown(_)) => eprintln!("no answer; sending it again"),
            result => break result?,
        }
    };
    println!("{output:?}");
    Ok(client.close()?)
}
