//! Connected components during the insertion of links (union-find).

use super::raw::Node;

/// Disjoint sets of nodes. At first, each node is a set of its own.
pub(super) struct Groups {
    /// Parent of each node. The representative of a set is its own parent.
    leads_to: Vec<Node>,
    count: usize,
}

impl Groups {
    pub(super) fn new(nodes: usize) -> Self {
        let leads_to = (0..nodes).map_while(|node| Node::try_from(node).ok()).collect();
        Self { leads_to, count: nodes }
    }

    /// Creates the components of a graph with these links.
    pub(super) fn of(nodes: usize, links: impl Iterator<Item = [Node; 2]>) -> Self {
        let mut groups = Self::new(nodes);
        for [a, b] in links {
            groups.join(a, b);
        }
        groups
    }

    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// Joins the sets of two nodes. Returns `false` if they were equal.
    pub(super) fn join(&mut self, a: Node, b: Node) -> bool {
        let (a, b) = (self.leader(a), self.leader(b));
        if a == b {
            return false;
        }
        self.leads_to[a.max(b) as usize] = a.min(b);
        self.count -= 1;
        true
    }

    pub(super) fn are_joined(&mut self, a: Node, b: Node) -> bool {
        self.leader(a) == self.leader(b)
    }

    /// Representative of a node's set: its first node.
    pub(super) fn root_of(&mut self, node: usize) -> usize {
        Node::try_from(node).map_or(node, |node| self.leader(node) as usize)
    }

    fn leader(&mut self, mut node: Node) -> Node {
        loop {
            let next = self.leads_to[node as usize];
            if next == node {
                return node;
            }
            // Path halving: every second node skips its parent, which shortens later searches.
            let after = self.leads_to[next as usize];
            self.leads_to[node as usize] = after;
            node = after;
        }
    }
}
