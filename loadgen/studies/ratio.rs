//! Computes the ratio between two sets of measurements, with its 95 % confidence interval.
//!
//! Benchmark noise is multiplicative, so the interval is computed on logarithms, with Student's t-distribution. Each
//! run is one sample. The seconds within a run are correlated, so using them as samples would give an interval that is
//! far too narrow.

use crate::plan::condition::Figure;
use serde::Serialize;

/// The 97.5th percentile of Student's t-distribution, for 1 to 10 degrees of freedom.
const T_QUANTILES: [f64; 10] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228,
];

/// The geometric means of two sets, their ratio `new / base`, and the ends of the ratio's confidence interval.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Ratio {
    pub(crate) base: f64,
    pub(crate) new: f64,
    pub(crate) ratio: f64,
    /// The lower end of the interval.
    pub(crate) low: f64,
    /// The upper end of the interval.
    pub(crate) high: f64,
}

/// The mean of the logarithms of some values, with its uncertainty.
struct LogMean {
    value: f64,
    /// The variance of the mean itself, which is its squared standard error.
    variance: f64,
    degrees_of_freedom: f64,
}

impl Ratio {
    /// Computes the ratio for paired samples, where `base[i]` and `new[i]` were measured in the same round. Noise that
    /// slows both runs of a round cancels out.
    pub(crate) fn paired(base: &[f64], new: &[f64]) -> Self {
        assert_eq!(base.len(), new.len(), "a round has two runs");
        let ratios: Vec<f64> = base.iter().zip(new).map(|(base, new)| new / base).collect();
        let mean = LogMean::of(&ratios);
        Self::new(
            &LogMean::of(base),
            &LogMean::of(new),
            mean.variance,
            mean.degrees_of_freedom,
        )
    }

    /// Computes the ratio for independent samples, by Welch's method.
    pub(crate) fn unpaired(base: &[f64], new: &[f64]) -> Self {
        let (base, new) = (LogMean::of(base), LogMean::of(new));
        let variance = base.variance + new.variance;
        let weight = |mean: &LogMean| mean.variance.powi(2) / mean.degrees_of_freedom;
        let degrees_of_freedom = variance.powi(2) / (weight(&base) + weight(&new));
        // If both variances are 0, `degrees_of_freedom` is NaN, and `max` then returns 1.
        Self::new(&base, &new, variance, degrees_of_freedom.max(1.0))
    }

    /// Returns the ratio and its interval as `[worst, estimate, best]`, where a value above 1 is an improvement. If
    /// lower values of the measured quantity `figure` are better, as for a latency, the three values are reciprocals.
    pub(crate) fn gains(self, figure: Figure) -> [f64; 3] {
        let mut gains = [self.low, self.ratio, self.high].map(|it| figure.gain(it));
        gains.sort_by(f64::total_cmp);
        gains
    }

    /// Builds the ratio and its interval. `variance` is the variance of the difference between the two means.
    fn new(base: &LogMean, new: &LogMean, variance: f64, degrees_of_freedom: f64) -> Self {
        let ratio = (new.value - base.value).exp();
        let margin_factor = (t_quantile(degrees_of_freedom) * variance.sqrt()).exp();
        Self {
            base: base.value.exp(),
            new: new.value.exp(),
            ratio,
            low: ratio / margin_factor,
            high: ratio * margin_factor,
        }
    }
}

impl LogMean {
    fn of(values: &[f64]) -> Self {
        assert!(values.len() >= 2, "one value has no spread");
        let count = values.len() as f64;
        let value = values.iter().map(|it| it.ln()).sum::<f64>() / count;
        let squares: f64 = values.iter().map(|it| (it.ln() - value).powi(2)).sum();
        Self {
            value,
            variance: squares / (count - 1.0) / count,
            degrees_of_freedom: count - 1.0,
        }
    }
}

/// Returns the 97.5th percentile of Student's t-distribution.
///
/// If the table `T_QUANTILES` covers `degrees_of_freedom`, a fractional value is rounded down, which widens the
/// confidence interval. Larger values use a series approximation, which is accurate to about 0.002.
fn t_quantile(degrees_of_freedom: f64) -> f64 {
    let table_entry = (2..)
        .zip(T_QUANTILES)
        .find(|(next, _)| degrees_of_freedom < f64::from(*next));
    table_entry.map_or(
        1.96 + 2.372 / degrees_of_freedom + 2.823 / degrees_of_freedom.powi(2),
        |(_, t)| t,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::workload::mix;

    #[test]
    fn quantiles_are_those_of_the_tables() {
        for (degrees_of_freedom, t) in [(1.0, 12.706), (5.9, 2.571), (12.0, 2.179), (120.0, 1.98)] {
            assert!(
                (t_quantile(degrees_of_freedom) - t).abs() < 0.002,
                "{degrees_of_freedom}"
            );
        }
    }

    #[test]
    fn rounds_cancel_the_drift_of_the_machine() {
        let (base, new) = ([100.0, 200.0, 400.0], [110.0, 221.0, 438.0]);
        let paired = Ratio::paired(&base, &new);
        assert!(paired.low > 1.08 && paired.high < 1.12, "{paired:?}");
        assert!(Ratio::unpaired(&base, &new).low < 0.5);
        let equal = Ratio::unpaired(&[5.0; 2], &[5.0; 2]);
        assert_eq!((equal.low, equal.high), (1.0, 1.0));
    }

    #[test]
    fn about_95_percent_of_intervals_contain_the_true_ratio() {
        let mut uniform = (0..).map(|number| mix(number) as f64 / u64::MAX as f64);
        let mut noisy = |value: f64| value * (uniform.by_ref().take(12).sum::<f64>() / 10.0).exp();
        for method in [Ratio::paired, Ratio::unpaired] {
            let ratios =
                (0..4_000).map(|_| method(&[1.0; 6].map(&mut noisy), &[0.9; 6].map(&mut noisy)));
            let held = ratios.filter(|it| (it.low..it.high).contains(&0.9)).count();
            assert!((3_750..3_870).contains(&held), "{held} of 4,000");
        }
    }
}
