//! Metrics in Prometheus' text format.

use core::fmt::Write as _;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};

/// Upper bounds of a histogram's buckets, in microseconds: from a sync of a fast disk to the timeout of a request.
const BUCKETS_US: [u64; 14] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

/// A histogram of durations, which any thread may add to.
#[derive(Debug, Default)]
pub struct Histogram {
    /// Number of durations in each bucket, and beyond the last bucket.
    counts: [AtomicU64; BUCKETS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    /// Records a duration.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKETS_US.partition_point(|&bound| bound < micros);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(micros, Ordering::Relaxed);
    }
}

/// A response to `/metrics`, as far as it is written.
#[derive(Debug, Default)]
pub struct Metrics(pub String);

impl Metrics {
    /// Adds a metric, with the prefix `rumormill_`. A name that ends in `_total` is that of a counter, any other that of
    /// a gauge. Labels in braces may follow the name.
    pub fn add(&mut self, series: &str, help: &str, value: u64) {
        let name = series.split_once('{').map_or(series, |(name, _)| name);
        self.add_head(name, help, kind_of(name));
        self.add_sample(format_args!("{series} {value}"));
    }

    /// Adds a metric with one sample for each value of a label. The values may be any text, but must differ.
    pub fn add_labelled(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) {
        self.add_head(name, help, kind_of(name));
        for (text, value) in samples {
            let text =
                text.as_ref().replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            self.add_sample(format_args!("{name}{{{label}=\"{text}\"}} {value}"));
        }
    }

    /// Adds a histogram, in seconds.
    pub fn add_histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.add_head(name, help, "histogram");
        let seconds = |micros| Duration::from_micros(micros).as_secs_f64();
        let bounds = BUCKETS_US.iter().map(|&bound| seconds(bound).to_string());
        let mut total = 0;
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(&histogram.counts) {
            total += count.load(Ordering::Relaxed);
            self.add_sample(format_args!("{name}_bucket{{le=\"{bound}\"}} {total}"));
        }
        let sum = seconds(histogram.sum_us.load(Ordering::Relaxed));
        self.add_sample(format_args!("{name}_sum {sum}"));
        self.add_sample(format_args!("{name}_count {total}"));
    }

    fn add_head(&mut self, name: &str, help: &str, kind: &str) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP rumormill_{name} {help}\n# TYPE rumormill_{name} {kind}");
    }

    fn add_sample(&mut self, sample: core::fmt::Arguments<'_>) {
        let _ = writeln!(self.0, "rumormill_{sample}");
    }
}

fn kind_of(name: &str) -> &'static str {
    if name.ends_with("_total") { "counter" } else { "gauge" }
}

impl IntoResponse for Metrics {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, "text/plain; version=0.0.4")], self.0).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_decides_the_type_and_labels_stand_only_at_the_value() {
        let mut metrics = Metrics::default();
        metrics.add("a_total", "A.", 1);
        metrics.add("b{c=\"d\"}", "B.", 2);
        assert_eq!(
            metrics.0,
            "# HELP rumormill_a_total A.\n# TYPE rumormill_a_total counter\nrumormill_a_total 1\n\
             # HELP rumormill_b B.\n# TYPE rumormill_b gauge\nrumormill_b{c=\"d\"} 2\n"
        );
    }

    #[test]
    fn a_label_may_hold_any_text() {
        let mut metrics = Metrics::default();
        metrics.add_labelled("a", "A.", "server", [("x", 1), ("\"\\\n", 0)]);
        let samples: Vec<_> = metrics.0.lines().skip(2).collect();
        assert_eq!(samples, [r#"rumormill_a{server="x"} 1"#, r#"rumormill_a{server="\"\\\n"} 0"#]);
    }

    #[test]
    fn the_buckets_of_a_histogram_add_up_and_include_their_bounds() {
        let histogram = Histogram::default();
        for ms in [1, 2, 60_000] {
            histogram.observe(Duration::from_millis(ms));
        }
        let mut metrics = Metrics::default();
        metrics.add_histogram("a", "A.", &histogram);
        for sample in [
            r#"bucket{le="0.0005"} 0"#,
            r#"bucket{le="0.001"} 1"#,
            r#"bucket{le="10"} 2"#,
            r#"bucket{le="+Inf"} 3"#,
            "sum 60.003",
            "count 3",
        ] {
            assert!(metrics.0.contains(&format!("rumormill_a_{sample}\n")), "{}", metrics.0);
        }
    }
}
