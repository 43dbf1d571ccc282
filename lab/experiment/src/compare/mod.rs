//! The comparison: what matching the physical network, forwarding at once and pruning each gain.

mod result;
mod row;

pub use result::{
    Comparison, Difference, Effect, Estimate, FILE_NAME, FORMAT_VERSION, Failure, Gain, Link,
    NetworkMap, RowFigures, Setup, Verdict,
};
pub use row::{Row, Targets};
