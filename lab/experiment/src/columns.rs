//! Tables defined by their columns.

use kv_terminal::table::{Column, Sheet};

/// A column with the function that formats its cell for a row.
pub(crate) type Field<T> = (Column, fn(&T) -> String);

/// Builds a table of the given rows.
pub(crate) fn sheet<'a, T: 'a>(
    fields: &[Field<T>],
    rows: impl IntoIterator<Item = &'a T>,
) -> Sheet {
    let columns: Vec<Column> = fields.iter().map(|(column, _)| *column).collect();
    let cells = |row| fields.iter().map(|(_, cell)| cell(row)).collect();
    Sheet::new(&columns, rows.into_iter().map(cells).collect())
}
