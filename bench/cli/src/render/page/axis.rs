//! The scales of charts, and their ticks.

use super::chart::Tick;

/// A logarithmic scale of microseconds.
pub(super) struct LatencyAxis {
    least: f64,
    most: f64,
}

impl LatencyAxis {
    /// Begins and ends at round values. `None` without a latency above zero.
    pub(super) fn around(latencies: impl Iterator<Item = f64>) -> Option<Self> {
        let ranges = latencies.filter(|us| *us > 0.0).map(|us| (us, us));
        let (least, most) = ranges.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
        let round = round_latencies(&[1.0, 2.0, 5.0]);
        Some(Self {
            least: *round.iter().rfind(|us| **us < least).unwrap_or(&least),
            most: *round.iter().find(|us| **us > most).unwrap_or(&most),
        })
    }

    /// From 0 to 1.
    pub(super) fn place(&self, us: f64) -> f64 {
        (us / self.least).max(1.0).log10() / (self.most / self.least).log10()
    }

    pub(super) fn ticks(&self) -> Vec<Tick> {
        let mut ticks = match self.most / self.least < 100.0 {
            true => round_latencies(&[1.0, 2.0, 5.0]),
            false => round_latencies(&[1.0]),
        };
        ticks.retain(|us| (self.least..=self.most).contains(us));
        let tick = |us: f64| Tick {
            place: self.place(us),
            label: match us {
                us if us < 999.0 => format!("{} µs", (us * 10.0).round() / 10.0),
                us if us < 999e3 => format!("{} ms", (us / 1e3).round()),
                us => format!("{} s", (us / 1e6).round()),
            },
            is_minor: false,
        };
        ticks.into_iter().map(tick).collect()
    }
}

/// These multiples of each power of ten.
fn round_latencies(steps: &[f64]) -> Vec<f64> {
    let powers = (-1..=11).map(|power| 10f64.powi(power));
    powers
        .flat_map(|power| steps.iter().map(move |step| step * power))
        .collect()
}

/// Ticks at up to `most` round numbers above 0, on a linear scale that ends at `highest`.
pub(super) fn linear_ticks(highest: f64, most: usize, label: impl Fn(f64) -> String) -> Vec<Tick> {
    if highest.is_nan() || highest <= 0.0 {
        return Vec::new();
    }
    let least = highest / most as f64;
    let power = 10f64.powf(least.log10().floor());
    let steps = [1.0, 2.0, 5.0].map(|step| step * power);
    let step = steps.into_iter().find(|&step| step >= least);
    let step = step.unwrap_or(10.0 * power);
    let values = (0..=(highest / step) as usize).map(|number| number as f64 * step);
    let tick = |value: f64| Tick {
        place: value / highest,
        label: label(value),
        is_minor: false,
    };
    values.map(tick).collect()
}

pub(super) fn time_ticks(seconds: f64) -> Vec<Tick> {
    let (length, unit) = match seconds {
        ..300.0 => (seconds, "s"),
        300.0..10_800.0 => (seconds / 60.0, "min"),
        _ => (seconds / 3600.0, "h"),
    };
    linear_ticks(length, 5, |at| {
        format!("{} {unit}", (at * 10.0).round() / 10.0)
    })
}
