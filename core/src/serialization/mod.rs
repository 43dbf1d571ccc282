//! Hand-written `serde` implementations for the names, members and settings whose derived form would be unsuitable.
//!
//! The [crate documentation](crate#serde) describes the forms for users.
//!
//! | module | holds |
//! |---|---|
//! | `duration` | durations as text, such as `1m30s` |
//! | `members` | names and members |
//! | `settings` | the other fields of [`Config`](crate::Config) that need a custom form |
//! | `text_or_bytes` | byte strings that are usually UTF-8, such as names |

pub(crate) mod duration;
mod members;
pub(crate) mod settings;
pub(crate) mod text_or_bytes;
