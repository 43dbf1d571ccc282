//! The limit of a map's memory.

/// Maximum memory of a map in bytes, including the overhead of each key.
///
/// Local writes fail at this limit. Writes from other members may exceed the limit by an eighth. The tombstones of
/// removed and expired keys have a budget of their own.
pub const MAP_BYTES_MAX: usize = 64 << 20;
