//! The errors of all commands, except for those of writes to a map and of a handoff, which are in `map`.

mod group;
mod join;
mod keys;
mod leave;
mod participation;
mod request;

pub use group::{FlushError, MulticastError};
pub use join::JoinError;
pub use keys::RotateError;
pub use leave::LeaveError;
pub use participation::ParticipationError;
pub use request::{AlreadyServed, RequestError};
