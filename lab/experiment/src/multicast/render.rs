//! Text output of the results.

use kv_terminal::table::{Column, NONE, Sheet, wrapped};

use super::{MulticastResults, OrderResult};
use crate::columns::{Field, sheet};

const COLUMNS: [Field<OrderResult>; 10] = [
    (Column::new("members", 0), |row| row.members.to_string()),
    (Column::new("lost", 2), |row| format!("{} %", row.loss_percent)),
    (Column::words("order"), |row| row.order.to_owned()),
    (Column::new("median", 2), |row| time(row.median_ms)),
    (Column::new("99 %", 2), |row| time(row.p99_ms)),
    (Column::new("bytes", 2), |row| format!("{:.0}", row.bytes)),
    (Column::new("datagrams", 2), |row| format!("{:.1}", row.datagrams)),
    (Column::new("idle\nbytes/s", 2), |row| format!("{:.0}", row.idle_bytes_per_s)),
    (Column::new("messages", 2), |row| row.messages.to_string()),
    (Column::new("missing", 2).unless("0"), |row| row.missing.to_string()),
];

const LEGEND: &str = "\
median, 99 %: from sending a message until the last member has got it. bytes, datagrams: what a message costs each \
member, beyond what it sends anyway: idle bytes/s, for failure detection and elections. messages: how many were sent. missing, \
if there are any: those that did not come to all within a minute.
";

impl MulticastResults {
    /// Formats the results as a table for a terminal of the given width. Ends with a line feed.
    #[must_use]
    pub(crate) fn to_table_within(&self, width: usize) -> String {
        let mut sheet = Sheet { keys: 3, ..sheet(&COLUMNS, &self.rows) };
        sheet.drop_normal();
        let Self { seed, rate, message_bytes, delay_ms: (least, most), .. } = self;
        let about = format!(
            "{rate} messages of {message_bytes} bytes per second, {least} to {most} ms each way, seed {seed}."
        );
        sheet.to_text(width) + "\n" + &wrapped(LEGEND, width) + &wrapped(&about, width)
    }
}

fn time(ms: Option<f64>) -> String {
    ms.map_or(NONE.to_owned(), |ms| format!("{ms:.0} ms"))
}
