//! The short identifier of a writer.

/// Hash of an [`Origin`](crate::Origin), which stands for the origin in version vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OriginId(pub u64);
