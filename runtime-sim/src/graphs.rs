//! Regular topologies for overlay links: bus, ring, hypercube and full mesh.
//!
//! Each function returns the neighbours of node `index` in a graph of `nodes` nodes. The result contains neither
//! duplicates nor the node itself.
//!
//! Neighbours are listed in the same order as in the original program of the thesis that Rumormill builds on:
//!
//! - Bus and ring: the left neighbour, the right neighbour, then the link that closes the ring.
//! - Hypercube: the innermost ring first, and within each ring the successor before the predecessor.

/// Returns a node's neighbours in a line.
#[must_use]
pub fn bus(nodes: usize, index: usize) -> Vec<usize> {
    let left = index.checked_sub(1);
    let right = Some(index + 1).filter(|right| *right < nodes);
    left.into_iter().chain(right).collect()
}

/// Returns a node's neighbours in a ring.
#[must_use]
pub fn ring(nodes: usize, index: usize) -> Vec<usize> {
    let mut neighbors = bus(nodes, index);
    // With two nodes, the link that closes the ring would duplicate the only link of the bus.
    if nodes > 2 {
        if index == 0 {
            neighbors.push(nodes - 1);
        } else if index == nodes - 1 {
            neighbors.push(0);
        }
    }
    neighbors
}

/// Returns a node's neighbours in a hypercube. `nodes` must be a power of two.
///
/// The cube is built from nested rings of four blocks. Such a ring is a square, so it supplies two dimensions. If the
/// number of dimensions is odd, pairs of nodes supply one more. Nodes are thus not numbered in the usual bitwise way.
#[must_use]
pub fn hypercube(nodes: usize, index: usize) -> Vec<usize> {
    let dim = nodes.trailing_zeros();
    let mut neighbors = Vec::new();
    let mut ring_dim = if dim.is_multiple_of(2) {
        2
    } else {
        neighbors.push(index ^ 1);
        3
    };
    while ring_dim <= dim {
        let size = 1 << ring_dim;
        let step = size / 4;
        let within = index % size;
        let block = index - within;
        neighbors.push(block + (within + step) % size);
        neighbors.push(block + (within + size - step) % size);
        ring_dim += 2;
    }
    neighbors
}

/// Returns a node's neighbours in a full mesh, which are all other nodes.
#[must_use]
pub fn full(nodes: usize, index: usize) -> Vec<usize> {
    (0..nodes).filter(|&other| other != index).collect()
}
