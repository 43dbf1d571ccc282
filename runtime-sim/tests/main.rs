//! What the simulator promises, in one program, which is built much sooner than one for each file.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "this is test code")]

mod faults;
mod known;
mod paths;
mod presets;
mod world;
