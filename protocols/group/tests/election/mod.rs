//! Elections among whole nodes: who leads, and never two where a majority has agreed.

mod bytes;
mod epochs;
mod hints;
mod majority;
mod restarts;
mod world;
