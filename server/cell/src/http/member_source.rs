//! The interface through which the program supplies the responses about members.

use core::fmt::Debug;
use core::pin::Pin;

use bytes::Bytes;
use kv_common::http_error::HttpError;
use kv_common::metrics::Metrics;

/// The bodies of the routes about members, encoded as JSON.
pub trait MemberSource: Debug + Send + Sync {
    /// Returns the body of `/members`.
    fn members(&self) -> Result<Bytes, HttpError>;

    /// Adds the metrics that only the program knows to those of `/metrics`.
    fn add_metrics(&self, _metrics: &mut Metrics) {}

    /// Returns the body of `/status`. `unready` is the reason why the server is not ready.
    fn status(&self, unready: Option<String>) -> Result<Bytes, HttpError>;

    /// Returns the body of `/status?findings`. `metrics` are those of the access file and of the certificates, and
    /// `cell` is the value of the parameter.
    fn diagnosed_status(
        &self,
        unready: Option<String>,
        _metrics: &str,
        _cell: &str,
    ) -> Result<Bytes, HttpError> {
        self.status(unready)
    }

    /// Returns the body of `/rtt`. `from` defaults to this server.
    fn round_trip(&self, from: Option<&str>, to: &str) -> Result<Bytes, HttpError>;

    /// Returns the number of the last membership change.
    fn last_change(&self) -> u64;

    /// Returns the body of `/events`: the changes with numbers above `after`.
    fn changes(&self, after: u64) -> Result<Bytes, HttpError>;

    /// Waits until there is a change with a number above `after`.
    fn wait_for_change(&self, after: u64) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}
