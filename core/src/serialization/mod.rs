//! The feature `serde`: the forms of names, members and settings that a derived implementation would get wrong.
//!
//! The [crate documentation](crate#serde) describes the forms for users.
//!
//! | module | holds |
//! |---|---|
//! | `duration` | durations as text, such as `1m30s` |
//! | `members` | names and members |
//! | `settings` | the other fields of [`Config`](crate::Config) that have a form of their own |
//! | `text_or_bytes` | bytes that are nearly always text |

pub(crate) mod duration;
mod members;
pub(crate) mod settings;
pub(crate) mod text_or_bytes;
