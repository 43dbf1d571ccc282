//! What a peer may send and what must come of it, and the attacks that this core is held to.
//! `core/tests/HOSTILE.md` maps each malformed input to its tests, and `core/AUDIT.md` each attack;
//! `core/tests/claims.rs` measures the memory.

mod attacks;
mod layers;
mod members;
mod packets;
mod streams;
