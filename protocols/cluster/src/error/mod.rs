//! The errors of all commands.

mod group;
mod join;
mod keys;
mod leave;
mod map;
mod participation;
mod request;

pub use group::{FlushError, MulticastError};
pub use join::JoinError;
pub use keys::RotateError;
pub use leave::LeaveError;
pub use map::{HandoffError, MAP_BYTES_MAX, MapError};
pub use participation::ParticipationError;
pub use request::{AlreadyServed, RequestError};
