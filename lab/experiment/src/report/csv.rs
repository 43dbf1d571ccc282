//! Results as comma-separated values.

use core::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;

use super::Results;
use crate::csv;

/// Infection curve, too long for a cell.
const LEFT_OUT: &str = "receipts_ms";

impl Results {
    /// Formats the results as CSV, one row per run below a row of names. Missing figures are empty.
    ///
    /// The columns are the fields of [`RunFigures`](crate::metrics::RunFigures), except `receipts_ms`, which only the
    /// JSON contains.
    #[must_use]
    pub(crate) fn to_csv(&self) -> String {
        let mut text = String::new();
        for run in &self.runs {
            let json = serde_json::to_string(run);
            let fields = json.and_then(|json| serde_json::from_str(&json));
            let Fields(fields) = fields.expect("figures are an object");
            if text.is_empty() {
                text = csv::line(fields.iter().map(|(name, _)| name));
            }
            text.push_str(&csv::line(fields.iter().map(|(_, value)| cell(value))));
        }
        text
    }
}

/// Fields of a JSON object in their original order.
struct Fields(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        fields.retain(|(name, _): &(String, Value)| name != LEFT_OUT);
        Ok(Fields(fields))
    }
}

/// Formats a JSON value as a cell: empty for null, lists separated by spaces.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        // Leaves out the decimals of a whole number.
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(" "),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{results, run};
    use super::*;
    use crate::topology::Topology;
    use kv_config::Mode;

    #[test]
    fn columns_are_the_fields_in_their_order_without_the_curve() {
        let json = serde_json::to_string(&run(Topology::Bus, 2, Mode::Classic, 0)).unwrap();
        let at = |name: &str| json.find(&format!("\"{name}\":")).unwrap();
        let runs = vec![run(Topology::Bus, 2, Mode::Classic, 0)];
        let csv = Results { runs, ..results() }.to_csv();
        let columns: Vec<&str> = csv.lines().next().unwrap().split(',').collect();
        assert!(columns.iter().map(|name| at(name)).is_sorted());
        let fields = serde_json::from_str::<Value>(&json).unwrap();
        assert_eq!(fields.as_object().unwrap().len(), columns.len() + 1);
    }

    #[test]
    fn every_run_has_a_row_and_what_is_missing_is_empty() {
        let mut runs = results().runs;
        runs.truncate(2);
        runs[1].convergence_ms = None;
        runs[1].error = Some("1 of 4 traces missing; \"so\"".into());
        let csv = Results { runs, ..results() }.to_csv();
        let rows: Vec<&str> = csv.lines().collect();
        assert_eq!(rows.len(), 3);
        assert!(rows[1].starts_with("bus,2,4,thesis-classic,none,0,udp,lan,1,210,2848,11392,0,0,"));
        assert!(rows[1].ends_with(
            ",1 3,0,0,2848,0,4,1,70,210,210,0,1428,12,480,0.5,,,,,,,,,,,,200,4000,20000,"
        ));
        assert!(rows[2].starts_with("bus,2,4,thesis-classic,none,1,udp,lan,1,,2848,"));
        assert!(rows[2].ends_with(",\"1 of 4 traces missing; \"\"so\"\"\""));
    }
}
