//! Reads the labels of series from a member's metrics.

/// Returns the values of the first label in the series of a metric that are 1. `further_labels` is the exact text that
/// must follow that label, such as `,route="trees"`.
pub(super) fn parse_labels(
    text: &str,
    metric: &str,
    label: &str,
    further_labels: &str,
) -> Vec<String> {
    let (start, end) = (format!("{metric}{{{label}=\""), format!("\"{further_labels}}} 1"));
    let values = text.lines().filter_map(|line| line.strip_prefix(&start)?.strip_suffix(&end));
    values.map(|value| value.replace("\\\"", "\"").replace("\\\\", "\\")).collect()
}
