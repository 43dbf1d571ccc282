//! The application's commands, which are methods of [`Protocols`](crate::Protocols), by topic.

mod machines;
mod maps;
mod membership;
mod requests;
