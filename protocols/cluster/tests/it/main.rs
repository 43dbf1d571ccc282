//! The protocols among members in the simulator, without any other runtime.

mod example;
mod fuzzed;
mod machines;
mod maps;
mod members;
mod quota;
mod requests;
mod seeds;
