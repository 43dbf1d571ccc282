//! Positions of the nodes of a physical network in a drawing.
//!
//! A bus, a ring and a complete network lie on an ellipse. Other networks are arranged so that distances in the drawing
//! resemble distances in hops, which keeps clusters together and shows the links between them. That arrangement would
//! put different corners of a hypercube on top of each other, and its cost grows with the square of the nodes. So
//! hypercubes and large networks get one column for each distance from the first node instead.

use core::f64::consts::TAU;

use crate::topology::Topology;

/// Width of a drawing, which fits a phone at one pixel per unit.
pub(super) const WIDTH: f64 = 380.0;
/// Height of a drawing.
pub(super) const HEIGHT: f64 = 320.0;
/// Space between the centres of the outermost nodes and the border.
const MARGIN: f64 = 14.0;

/// Maximum number of nodes that are arranged by their distances.
const STRESS_NODES_MAX: usize = 256;
/// Number of times that each node is moved. Further rounds change a drawing by only a few pixels.
const STRESS_ROUNDS: usize = 80;

/// Position from the upper left corner of a drawing.
pub(super) type Position = (f64, f64);

/// Rule by which nodes are positioned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// Clockwise from the top. A bus has a gap between its ends.
    Ellipse { has_gap: bool },
    /// One column for each number of hops from the first node.
    Columns,
    /// Stress majorization (Gansner, Koren and North, 2004).
    Stress,
}

impl Layout {
    /// Chooses the layout of a network.
    pub(super) const fn choose(topology: Topology, nodes: usize) -> Self {
        match topology {
            Topology::Bus => Self::Ellipse { has_gap: true },
            Topology::Ring | Topology::Full => Self::Ellipse { has_gap: false },
            Topology::Hypercube => Self::Columns,
            _ if nodes > STRESS_NODES_MAX => Self::Columns,
            _ => Self::Stress,
        }
    }

    /// Sentence that tells a reader what the positions mean.
    pub(super) const fn explanation(self) -> &'static str {
        match self {
            Self::Ellipse { .. } => "The nodes follow each other clockwise.",
            Self::Columns => {
                "Each column holds the nodes at one number of hops from the first node."
            }
            Self::Stress => "Nodes that are few hops apart are drawn close together.",
        }
    }

    /// Computes the position of each node. The same network always gets the same positions.
    pub(super) fn positions(self, neighbors: &[Vec<usize>]) -> Vec<Position> {
        fit_to_drawing(match self {
            Self::Ellipse { has_gap } => circle(neighbors.len(), has_gap),
            Self::Columns => columns(neighbors),
            Self::Stress => minimize_stress(neighbors),
        })
    }
}

fn circle(nodes: usize, has_gap: bool) -> Vec<Position> {
    // The gap grows with the bus, since a gap of one link would be invisible among a thousand.
    let gap = if has_gap { 0.5 + nodes as f64 / 16.0 } else { 0.0 };
    let position = |node: usize| {
        let offset = if has_gap { f64::midpoint(gap, 1.0) } else { 0.0 };
        let angle = TAU * (node as f64 + offset) / (nodes as f64 + gap);
        (angle.sin(), -angle.cos())
    };
    (0..nodes).map(position).collect()
}

/// Searches breadth first. Returns the nodes in the order of the search, and each node's hops from `origin`.
fn search(neighbors: &[Vec<usize>], origin: usize) -> (Vec<usize>, Vec<usize>) {
    let mut hops = vec![usize::MAX; neighbors.len()];
    hops[origin] = 0;
    let mut order = vec![origin];
    let mut next = 0;
    while let Some(&node) = order.get(next) {
        next += 1;
        for &end in &neighbors[node] {
            if hops[end] == usize::MAX {
                hops[end] = hops[node] + 1;
                order.push(end);
            }
        }
    }
    (order, hops)
}

/// Within a column the nodes keep the order of the search, so the links of the search tree do not cross.
fn columns(neighbors: &[Vec<usize>]) -> Vec<Position> {
    let (order, hops) = search(neighbors, 0);
    let mut positions = vec![(0.0, 0.0); neighbors.len()];
    for column in order.chunk_by(|&a, &b| hops[a] == hops[b]) {
        // Short columns are spread wider than long ones, which would otherwise squeeze them into a point.
        let height = (column.len() as f64).sqrt();
        for (row, &node) in column.iter().enumerate() {
            let share = (row as f64 + 0.5) / column.len() as f64 - 0.5;
            positions[node] = (hops[node] as f64, share * height);
        }
    }
    positions
}

/// Moves each node in turn to where its distances to all others best match their hops. Near nodes weigh more.
fn minimize_stress(neighbors: &[Vec<usize>]) -> Vec<Position> {
    let hops: Vec<Vec<usize>> =
        (0..neighbors.len()).map(|node| search(neighbors, node).1).collect();
    let mut positions = columns(neighbors);
    // Nodes that start on one straight line would never leave it.
    for (node, position) in positions.iter_mut().enumerate() {
        position.1 += 0.1 * (node as f64).sin();
    }
    for _ in 0..STRESS_ROUNDS {
        for (node, hops) in hops.iter().enumerate() {
            let (x, y) = positions[node];
            let (mut sum_x, mut sum_y, mut weights) = (0.0, 0.0, 0.0);
            for (&(other_x, other_y), &hops) in positions.iter().zip(hops) {
                if hops == 0 || hops == usize::MAX {
                    continue;
                }
                let weight = 1.0 / (hops * hops) as f64;
                let stretch = hops as f64 / (x - other_x).hypot(y - other_y).max(1e-6);
                sum_x += weight * (other_x + stretch * (x - other_x));
                sum_y += weight * (other_y + stretch * (y - other_y));
                weights += weight;
            }
            if weights > 0.0 {
                positions[node] = (sum_x / weights, sum_y / weights);
            }
        }
    }
    positions
}

/// Stretches the positions to the margins of the drawing.
fn fit_to_drawing(positions: Vec<Position>) -> Vec<Position> {
    let (mut low, mut high) = ((f64::MAX, f64::MAX), (f64::MIN, f64::MIN));
    for &(x, y) in &positions {
        low = (low.0.min(x), low.1.min(y));
        high = (high.0.max(x), high.1.max(y));
    }
    let fit = |value: f64, low: f64, high: f64, length: f64| {
        let share = if high - low > 1e-6 { (value - low) / (high - low) } else { 0.5 };
        MARGIN + share * (length - 2.0 * MARGIN)
    };
    let fit = |(x, y)| (fit(x, low.0, high.0, WIDTH), fit(y, low.1, high.1, HEIGHT));
    positions.into_iter().map(fit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Graph;

    fn positions(topology: Topology, nodes: usize) -> Vec<Position> {
        let graph = Graph::of(topology, nodes, 1).unwrap();
        let neighbors: Vec<_> = (0..nodes).map(|node| graph.neighbors(node).to_vec()).collect();
        Layout::choose(topology, nodes).positions(&neighbors)
    }

    fn distance(a: Position, b: Position) -> f64 {
        (a.0 - b.0).hypot(a.1 - b.1)
    }

    #[test]
    fn nodes_lie_inside_the_drawing_and_apart() {
        let sparse = Topology::RandomRegular(3);
        for topology in [Topology::Bus, Topology::Ring, Topology::Hypercube, Topology::Full, sparse]
        {
            for nodes in [4, 16, 32] {
                let positions = positions(topology, nodes);
                for (node, &(x, y)) in positions.iter().enumerate() {
                    assert!((10.0..WIDTH - 10.0).contains(&x), "{topology} of {nodes}: {x}");
                    assert!((10.0..HEIGHT - 10.0).contains(&y), "{topology} of {nodes}: {y}");
                    let is_apart = |&other| distance((x, y), other) > 12.0;
                    assert!(
                        positions[..node].iter().all(is_apart),
                        "{topology} of {nodes}: {node}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_long_bus_has_a_visible_gap_and_a_ring_has_none() {
        let gap = |topology| {
            let positions = positions(topology, 1024);
            distance(positions[0], positions[1023])
        };
        assert!(gap(Topology::Bus) > 50.0);
        assert!(gap(Topology::Ring) < 3.0);
    }
}
