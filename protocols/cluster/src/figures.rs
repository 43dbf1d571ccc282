//! Metrics of maps and elections in the text format of Prometheus.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

/// Lines of text, grouped by metric name. Prometheus requires all samples of a metric to be adjacent.
#[derive(Debug, Default)]
pub(crate) struct Figures(BTreeMap<String, String>);

impl Figures {
    /// Adds a sample of the gauge `rumormill_NAME`. The label is a key and its value.
    pub(crate) fn gauge(&mut self, name: &str, help: &str, label: (&str, &str), value: u64) {
        self.add(&format!("rumormill_{name}"), "gauge", help, label, value);
    }

    /// Adds a sample of the counter `rumormill_NAME_total`.
    pub(crate) fn counter(&mut self, name: &str, help: &str, label: (&str, &str), value: u64) {
        self.add(&format!("rumormill_{name}_total"), "counter", help, label, value);
    }

    fn add(&mut self, name: &str, kind: &str, help: &str, (key, text): (&str, &str), value: u64) {
        let head = || format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        let lines = self.0.entry(name.to_owned()).or_insert_with(head);
        let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let _ = writeln!(lines, "{name}{{{key}=\"{text}\"}} {value}");
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.values().try_for_each(|lines| f.write_str(lines))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_a_metric_stay_together_and_labels_are_escaped() {
        let mut figures = Figures::default();
        figures.gauge("a", "First.", ("map", "x"), 1);
        figures.counter("b", "Second.", ("map", "x"), 2);
        figures.gauge("a", "First.", ("map", "\"\\\n"), 3);
        let expected = r#"# HELP rumormill_a First.
# TYPE rumormill_a gauge
rumormill_a{map="x"} 1
rumormill_a{map="\"\\\n"} 3
# HELP rumormill_b_total Second.
# TYPE rumormill_b_total counter
rumormill_b_total{map="x"} 2
"#;
        assert_eq!(figures.to_string(), expected);
    }
}
