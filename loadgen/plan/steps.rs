//! The options of a sweep, which measures at rising rates. Each measurement is one *step*. The options say which rates
//! are tried, and which latencies are acceptable.
//!
//! A rate *holds* if the cluster keeps up with it and meets those latencies. The *knee* is the highest rate that holds.

use crate::plan::condition::Condition;
use crate::plan::rate::Rate;
use clap::Args;
use std::time::Duration;

#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct Steps {
    /// Narrow down the highest rate that holds to 5 %, then measure at 70 % of it
    #[arg(long)]
    pub(crate) find_knee: bool,

    /// Latencies that a rate must keep, such as p99=2ms or p50=1ms,max=50ms
    #[arg(long, value_name = "PERCENTILE=TIME,..", value_delimiter = ',')]
    #[arg(value_parser = Condition::parse_objective)]
    pub(crate) slo: Vec<Condition>,

    /// Highest rate to try
    #[arg(long, value_name = "PER_SECOND", default_value = "100M")]
    pub(crate) to: Rate,
}

impl Steps {
    /// Returns the default for `--patience`: how long an operation may wait in the generator's queue before it is
    /// dropped. It is one second plus the highest limit of `--slo`, if there is one.
    ///
    /// A sweep overloads the cluster on purpose. Without a timeout, the queue could overflow and end the sweep.
    pub(crate) fn queue_timeout(&self) -> Duration {
        let slo_us = self.slo.iter().map(|it| it.limit).fold(0.0, f64::max);
        Duration::from_secs_f64(1.0 + slo_us / 1e6)
    }

    /// Fails if `rate`, the first rate of the sweep, is above `--to`.
    pub(crate) fn check_first_rate(&self, rate: Option<Rate>) -> Result<(), &'static str> {
        match rate.is_some_and(|it| it.per_s() > self.to.per_s()) {
            true => Err("--to must not be less than --rate, the first rate of the sweep"),
            false => Ok(()),
        }
    }
}
