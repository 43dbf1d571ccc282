//! Query parameters that several of a node's own routes share.

pub(super) use rumormill_host::http_server::member_routes::wait_time;
pub(crate) use rumormill_host::query::QueryParams;
