//! Query parameters that several of a node's own routes share.

pub(super) use kv_common::http_server::member_routes::wait_time;
pub(crate) use kv_common::query::QueryParams;
