//! Error replies for requests that the cell could not serve.

use rumormill_redis::reply;

use crate::cell::request::RequestError;

pub(super) const UPGRADE_PENDING: &str = "not all servers of this cell support Redis commands yet: upgrade all of them to the same version";

/// Converts a failed read into a Redis error. A read is safe to retry, so this uses codes that client libraries know.
pub(super) fn read_error(error: RequestError) -> reply::Fault {
    let code = match error {
        RequestError::NoMajority => {
            let line = "no quorum: a majority of the cell's servers does not respond. READONLY allows stale reads";
            return reply::Fault::new("CLUSTERDOWN", line);
        }
        RequestError::Busy | RequestError::LeftBehind => "TRYAGAIN",
        RequestError::NotFounded | RequestError::FounderGone | RequestError::Stopped => "LOADING",
        RequestError::Refused(_) => "ERR",
    };
    reply::Fault::new(code, error.to_string())
}

/// Converts the error of a write. `UNSURE` means that the write may still be applied.
pub(super) fn write_error(error: RequestError) -> reply::Fault {
    match error {
        RequestError::NoMajority | RequestError::LeftBehind => {
            reply::Fault::new("UNSURE", error.to_string())
        }
        RequestError::Stopped => {
            reply::Fault::new("UNSURE", "this server has stopped: the command may still be applied")
        }
        error => read_error(error),
    }
}

pub(super) fn reply_lost() -> reply::Fault {
    reply::Fault::new(
        "UNSURE",
        "the command was applied, but its reply was lost when the leader changed or a server failed",
    )
}
