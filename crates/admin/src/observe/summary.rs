use std::time::Duration;

/// How many of the latest values are kept for the quantiles.
const LATEST: usize = 512;

/// Statistics of a series of durations or sizes: count, sum, maximum, and quantiles of the latest values.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Summary {
    count: u64,
    sum: f64,
    max: f64,
    latest: Vec<f64>,
    next: usize,
}

impl Summary {
    /// Adds a value.
    pub fn add(&mut self, value: f64) {
        self.count += 1;
        self.sum += value;
        self.max = self.max.max(value);
        match self.latest.get_mut(self.next) {
            Some(oldest) => *oldest = value,
            None => self.latest.push(value),
        }
        self.next = (self.next + 1) % LATEST;
    }

    /// Adds a duration, in milliseconds.
    pub fn add_duration(&mut self, duration: Duration) {
        self.add(duration.as_secs_f64() * 1_000.0);
    }

    /// Returns how many values were added.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the sum of all values.
    #[must_use]
    pub fn sum(&self) -> f64 {
        self.sum
    }

    /// Returns the largest of all values, or 0 if there are none.
    #[must_use]
    pub fn max(&self) -> f64 {
        self.max
    }

    /// Returns the mean of all values, or 0 if there are none.
    #[must_use]
    pub fn mean(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum / self.count as f64 }
    }

    /// Returns the given quantiles (0 to 1) of the latest values, or `None` if there are no values.
    #[must_use]
    pub fn quantiles<const N: usize>(&self, quantiles: [f64; N]) -> Option<[f64; N]> {
        let mut sorted = self.latest.clone();
        sorted.sort_by(f64::total_cmp);
        let last = sorted.len().checked_sub(1)?;
        Some(quantiles.map(|quantile| {
            let index = (quantile.clamp(0.0, 1.0) * last as f64).round() as usize;
            sorted.get(index).copied().unwrap_or_default()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_use_the_latest_values_and_sums_use_all() {
        let mut summary = Summary::default();
        assert_eq!(summary.quantiles([0.5]), None);
        for _ in 0..1000 {
            summary.add(1_000.0);
        }
        for value in 0..LATEST {
            summary.add(value as f64);
        }
        assert_eq!(summary.quantiles([0.0, 0.5, 1.0]), Some([0.0, 256.0, 511.0]));
        assert_eq!((summary.count(), summary.max()), (1_512, 1_000.0));
        assert_eq!(summary.sum(), 1_000_000.0 + 511.0 * 256.0);
    }
}
