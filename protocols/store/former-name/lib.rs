//! Former name of the package `rumormill-store`.

pub use ::store::*;
