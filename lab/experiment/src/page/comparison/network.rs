//! Drawings of the physical network, in which the width and the colour of a link show its load.
//!
//! All drawings of a page have the same positions, the same links and the same scale, so that a reader can compare any
//! link between them.

use super::super::document;
use super::layout::{HEIGHT, Layout, Position, WIDTH};
use crate::compare::{Comparison, Failure, Link, Row, RowFigures, Targets};
use crate::markup::escaped;
use crate::topology::Topology;

/// Maximum number of nodes that are drawn with their numbers.
const NUMBERED_NODES_MAX: usize = 32;
/// Maximum number of nodes that are drawn at all. More dots would hide the links.
const DOTTED_NODES_MAX: usize = 64;
/// Maximum number of drawn links, apart from the busiest ones and a failed one. More would fill the drawing.
const LINKS_MAX: usize = 400;
/// Maximum number of drawn links of a bus or a ring, whose links never cross.
const CHAIN_LINKS_MAX: usize = 2_048;
/// Width of a link with hardly any load.
const THINNEST: f64 = 0.7;

/// Style sheet of the drawings.
pub(super) const STYLE: &str = include_str!("network.css");

/// Renders the drawings with their legend, and a note on what they leave out.
pub(super) fn section(comparison: &Comparison) -> String {
    let rows = rows_to_draw(comparison);
    let drawing = NetworkDrawing::new(comparison, &rows);
    let panels: String = rows.iter().map(|row| drawing.panel(row)).collect();
    format!(
        "<p>Each drawing shows the same physical network on the same scale. The wider and redder a link is, \
         the more copies of one broadcast crossed it, on average over all broadcasts.</p>\n\
         {}<div class=\"cards\">\n{panels}</div>\n<div class=\"notes\">\n{}</div>\n",
        drawing.legend(),
        drawing.notes()
    )
}

/// Renders the drawings side by side as an SVG file, which has its own background and follows the reader's theme.
///
/// To renew the manual's picture, run `kv-lab compare --runtime sim`, and copy its `comparison.svg` to `docs/drawings`.
pub(crate) fn picture(comparison: &Comparison) -> String {
    const MARGIN: f64 = 16.0;
    let mut rows = rows_to_draw(comparison);
    // With a fourth drawing, the text would be too small to read at the width of a page.
    if rows.len() > 3 {
        // Paths take the place of the trees, because they aim at the same load without configured neighbours.
        rows[2] = comparison.figures(Row::Paths).unwrap_or(rows[2]);
        rows.truncate(3);
    }
    let drawing = NetworkDrawing::new(comparison, &rows);
    let (mut panels, mut width) = (String::new(), 0.0);
    for figures in rows {
        panels += &format!(
            include_str!("panel.svg"),
            middle = width + MARGIN + WIDTH / 2.0,
            left = -WIDTH / 2.0,
            colour = colour(figures),
            title = drawing.title(figures),
            row = figures.row,
            // XML lacks the named entities of HTML.
            shapes = drawing.shapes(figures).replace("&nbsp;", " "),
            crossings = figures.crossings,
            time = missed(figures)
                .unwrap_or_else(|| format!("{} ms to reach all nodes", figures.time_ms)),
        );
        width += WIDTH + 2.0 * MARGIN;
    }
    let sample = match (drawing.links.len(), comparison.network.links.len()) {
        (drawn, all) if drawn < all => format!(" Only {drawn} of {all} are drawn."),
        _ => String::new(),
    };
    format!(
        include_str!("picture.svg"),
        width = width,
        style = [document::palette(), STYLE].concat(),
        panels = panels,
        sample = sample,
    )
}

/// Selects random targets, the neighbours with the same timing if possible, the neighbours with trees, relays and paths.
fn rows_to_draw(comparison: &Comparison) -> Vec<&RowFigures> {
    let rows = || comparison.rows.iter();
    let random =
        rows().find(|figures| matches!(figures.row.targets(), Targets::Members | Targets::Overlay));
    let is_immediate = random.is_some_and(|figures| figures.row.is_immediate());
    let matching = rows()
        .filter(|figures| figures.row.targets() == Targets::Neighbours && !figures.row.has_trees())
        .min_by_key(|figures| figures.row.is_immediate() != is_immediate);
    let trees = rows().rfind(|figures| figures.row.has_trees());
    let [relays, paths] = [Row::Relays, Row::Paths].map(|row| comparison.figures(row));
    [random, matching, trees, relays, paths].into_iter().flatten().collect()
}

/// The positions, links and scale that the drawings of a page share.
struct NetworkDrawing<'a> {
    comparison: &'a Comparison,
    layout: Layout,
    positions: Vec<Position>,
    /// Indices of the drawn links.
    links: Vec<usize>,
    /// Highest load of a link in any drawn row, in copies per broadcast.
    load_max: f64,
    /// Width of a link with that load.
    widest: f64,
}

impl<'a> NetworkDrawing<'a> {
    fn new(comparison: &'a Comparison, rows: &[&RowFigures]) -> Self {
        let network = &comparison.network;
        let mut neighbors = vec![Vec::new(); network.nodes.len()];
        for &Link { ends: (a, b), .. } in &network.links {
            neighbors[a].push(b);
            neighbors[b].push(a);
        }
        let layout = Layout::choose(network.topology, network.nodes.len());
        let is_chain = matches!(network.topology, Topology::Bus | Topology::Ring);
        let (all, drawn_max) =
            (network.links.len(), if is_chain { CHAIN_LINKS_MAX } else { LINKS_MAX });
        let busiest: Vec<(usize, f64)> = rows.iter().map(|row| busiest_link(row)).collect();
        let is_drawn = |&link: &usize| {
            // The remainder is small for exactly `drawn_max` links, at even distances in the list.
            link * drawn_max % all < drawn_max
                || busiest.iter().any(|&(busiest, _)| busiest == link)
                || has_failed(comparison, link)
        };
        let links: Vec<usize> = (0..all).filter(is_drawn).collect();
        Self {
            comparison,
            layout,
            positions: layout.positions(&neighbors),
            load_max: busiest.iter().map(|&(_, load)| load).fold(0.0, f64::max),
            widest: if is_chain { 14.0 } else { (50.0 / (links.len() as f64).sqrt()).min(10.0) },
            links,
        }
    }

    /// Renders the drawing of one row, with its title and figures.
    fn panel(&self, figures: &RowFigures) -> String {
        let title = self.title(figures);
        let (busiest, load) = busiest_link(figures);
        let place = match figures.link_copies.iter().filter(|&&other| other >= load).count() {
            1 => format!("the link {}", self.link_name(busiest)),
            links => format!("{links} links"),
        };
        let reached = missed(figures).map(|text| format!(" <b>{text}</b>")).unwrap_or_default();
        format!(
            "<figure class=\"panel\">\n<h3 class=\"{}\">{title}</h3>\n<p class=\"way\">{row}</p>\n\
             <svg class=\"network\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" \
             aria-label=\"Load of each link: {row}\">\n{}</svg>\n\
             <figcaption><b>{} link crossings</b> per broadcast. The highest mean load is {}, on {place}.\
             {reached}</figcaption>\n</figure>\n",
            colour(figures),
            self.shapes(figures),
            figures.crossings,
            number(load),
            row = figures.row,
        )
    }

    fn title(&self, figures: &RowFigures) -> String {
        let fanout = self.comparison.unusual_fanout().map(|it| format!(", but with fanout {it}"));
        let classic = format!("Classic gossip{}", fanout.unwrap_or_default());
        let title = match figures.row {
            Row::MembersTicks => &classic,
            Row::Pruned => "Matching, with pruning",
            Row::Repaired => "Matching, with pruning and repair",
            Row::Relays => "Relays, without configured neighbours",
            Row::Paths => "Relays that follow paths",
            row if row.targets() == Targets::Neighbours => "Matching",
            _ => "Not matching",
        };
        title.to_owned()
    }

    /// Draws the links with the loads of one row, and the nodes.
    fn shapes(&self, figures: &RowFigures) -> String {
        let mut links = self.links.clone();
        // Busy links are drawn last, so that idle ones cannot cover them.
        links.sort_by(|&a, &b| figures.link_copies[a].total_cmp(&figures.link_copies[b]));
        let links: String =
            links.into_iter().map(|link| self.link(link, figures.link_copies[link])).collect();
        links + &self.nodes()
    }

    fn link(&self, link: usize, load: f64) -> String {
        let (a, b) = self.comparison.network.links[link].ends;
        let ((x1, y1), (x2, y2)) = (self.positions[a], self.positions[b]);
        let mut svg = format!(
            "<path d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" {}><title>{}: {}</title></path>\n",
            self.stroke(load),
            self.link_name(link),
            number(load)
        );
        if has_failed(self.comparison, link) {
            svg += &cross((f64::midpoint(x1, x2), f64::midpoint(y1, y2)));
        }
        svg
    }

    /// Returns the attributes of a line with this load.
    fn stroke(&self, load: f64) -> String {
        if load <= 0.0 {
            return "class=\"idle\"".to_owned();
        }
        let share = load / self.load_max;
        let width = THINNEST + share * (self.widest - THINNEST);
        format!("stroke-width=\"{width:.1}\" style=\"--load:{:.0}%\"", 100.0 * share)
    }

    fn link_name(&self, link: usize) -> String {
        let (a, b) = self.comparison.network.links[link].ends;
        format!("{}&nbsp;– {}", self.node_name(a), self.node_name(b))
    }

    fn node_name(&self, node: usize) -> String {
        escaped(&self.comparison.network.nodes[node])
    }

    fn nodes(&self) -> String {
        let mut svg = String::new();
        let count = self.positions.len();
        let radius = if count <= NUMBERED_NODES_MAX { 9 } else { 3 };
        for (node, &(x, y)) in self.positions.iter().enumerate() {
            if count <= DOTTED_NODES_MAX {
                let name = self.node_name(node);
                svg += &format!(
                    "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"{radius}\"><title>{name}</title></circle>\n"
                );
            }
            if self.comparison.setup.failure == Some(Failure::Node(node)) {
                svg += &cross((x, y));
            } else if count <= NUMBERED_NODES_MAX {
                svg += &format!("<text x=\"{x:.1}\" y=\"{y:.1}\">{}</text>\n", node + 1);
            }
        }
        svg
    }

    fn legend(&self) -> String {
        let key = |svg: &str, text: &str| {
            format!(
                "<li><svg class=\"network\" viewBox=\"0 0 30 18\" aria-hidden=\"true\">{svg}</svg>{text}</li>\n"
            )
        };
        let mut keys = String::new();
        // Round loads are easier to read than exact shares of the highest one.
        let rounded = |load: f64| {
            let step = 10.0_f64.powf(load.max(0.01).log10().floor());
            (load / step).round() * step
        };
        let [low, middle] = [0.15, 0.5].map(|share| rounded(share * self.load_max));
        for load in [0.0, low, middle, self.load_max] {
            keys += &key(&format!("<path d=\"M7 9H23\" {}/>", self.stroke(load)), &number(load));
        }
        if self.comparison.setup.failure.is_some() {
            keys += &key(&cross((15.0, 9.0)), "failed");
        }
        format!("<ul class=\"keys\">\n<li>Copies on a link per broadcast:</li>\n{keys}</ul>\n")
    }

    /// Explains the positions and the numbers of the nodes, and names what is not drawn.
    fn notes(&self) -> String {
        let network = &self.comparison.network;
        let (nodes, links) = (network.nodes.len(), network.links.len());
        let mut notes =
            format!("<p>{} Point at a link to see its load.", self.layout.explanation());
        if nodes > DOTTED_NODES_MAX {
            notes +=
                &format!(" The {nodes} nodes are not drawn, because they would hide the links.");
        }
        if self.links.len() < links {
            notes += &format!(
                " <b>Only {} of the {links} links are drawn</b>: an even sample that is the same in each \
                 drawing, and each drawing's busiest link. All figures count all links, and \
                 <code>comparison.json</code> has the load of each.",
                self.links.len()
            );
        }
        notes += " The table's busiest link is chosen anew for each broadcast, so its load can exceed every \
                  mean here.</p>\n";
        let has_names = (1..).zip(&network.nodes).any(|(n, name)| *name != format!("Node{n}"));
        if has_names && nodes <= NUMBERED_NODES_MAX {
            let key = |node| {
                format!("<li><b>{}</b> <bdi>{}</bdi></li>\n", node + 1, self.node_name(node))
            };
            notes +=
                &format!("<ul class=\"keys\">\n{}</ul>\n", (0..nodes).map(key).collect::<String>());
        }
        notes
    }
}

/// Returns the name of a row's colour in the style sheet.
pub(super) const fn colour(figures: &RowFigures) -> &'static str {
    match figures.row.targets() {
        Targets::Neighbours => "matching",
        Targets::Members | Targets::Overlay => "classic",
        Targets::Relays | Targets::Paths => "ink",
    }
}

/// Returns a warning if a row did not reach all nodes.
pub(super) fn missed(figures: &RowFigures) -> Option<String> {
    let percent = (figures.reached_percent.mean * 10.0).floor() / 10.0;
    (percent < 100.0).then(|| format!("Only {percent} % of the nodes were reached."))
}

/// Returns the index and the load of the link with the highest mean load.
fn busiest_link(figures: &RowFigures) -> (usize, f64) {
    let loads = figures.link_copies.iter().copied().enumerate();
    loads.max_by(|a, b| a.1.total_cmp(&b.1)).unwrap_or_default()
}

fn has_failed(comparison: &Comparison, link: usize) -> bool {
    let (a, b) = comparison.network.links[link].ends;
    [Some(Failure::Link(a, b)), Some(Failure::Link(b, a))].contains(&comparison.setup.failure)
}

/// Draws the mark of a failed node or link.
fn cross((x, y): Position) -> String {
    format!("<path class=\"failed\" d=\"M{x:.1} {y:.1}m-6-6l12 12m0-12l-12 12\"/>\n")
}

/// Formats a mean number of copies with three significant digits, or with all digits before the point.
fn number(value: f64) -> String {
    let factor = if value < 10.0 {
        100.0
    } else if value < 100.0 {
        10.0
    } else {
        1.0
    };
    ((value * factor).round() / factor).to_string()
}
