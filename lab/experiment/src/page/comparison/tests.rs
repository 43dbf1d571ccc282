use super::{picture, render};
use crate::compare::{
    Comparison, Difference, Effect, Estimate, FORMAT_VERSION, Failure, Gain, Link, NetworkMap, Row,
    RowFigures, Setup, Verdict,
};
use crate::metrics::Runtime;
use crate::topology::{Graph, Topology};

/// Makes up a comparison in which every link carries 8 copies with random members, and 2 with neighbours.
fn comparison(topology: Topology, nodes: usize) -> Comparison {
    let graph = Graph::of(topology, nodes, 1).unwrap();
    let links: Vec<Link> =
        graph.edges().into_iter().map(|ends| Link { ends, delay_ms: 10.0 }).collect();
    let exact = |mean| Estimate { mean, ci95: 0.0 };
    let figures = |row, load: f64| RowFigures {
        row,
        reached_percent: exact(100.0),
        time_ms: exact(100.0),
        copies: exact(1.0),
        crossings: exact(load * links.len() as f64),
        busiest_link: exact(load),
        bytes: exact(1.0),
        control_bytes: exact(0.0),
        link_copies: vec![load; links.len()],
        link_bytes: vec![load; links.len()],
        totals: None,
    };
    Comparison {
        format: FORMAT_VERSION,
        setup: Setup {
            runtime: Runtime::Sim,
            seed: 1,
            repeats: 5,
            broadcasts: 2,
            interval_ms: 200,
            payload_bytes: 10,
            link_bits_per_second: None,
            failure: None,
        },
        rows: vec![figures(Row::MembersTicks, 8.0), figures(Row::NeighboursTicks, 2.0)],
        network: NetworkMap {
            topology,
            nodes: (0..nodes).map(|node| graph.name(node).into_owned()).collect(),
            links,
            longest_path_ms: 40.0,
        },
        gains: Vec::new(),
        relays_omitted: None,
        paths_omitted: None,
    }
}

/// Returns the HTML of each drawing with its caption.
fn figures(html: &str) -> Vec<&str> {
    html.split("<figure").skip(1).map(|rest| rest.split_once("</figure>").unwrap().0).collect()
}

/// Returns the paths of a drawing's links, sorted.
fn paths(figure: &str) -> Vec<&str> {
    let rests = figure.split("<path d=\"").skip(1);
    let mut paths: Vec<&str> = rests.map(|rest| rest.split_once('"').unwrap().0).collect();
    paths.sort_unstable();
    paths
}

#[test]
fn the_picture_has_the_links_of_the_page_and_its_own_colours() {
    let comparison = comparison(Topology::Hypercube, 16);
    let svg = picture(&comparison);
    assert_eq!(paths(&svg), paths(&figures(&render(&comparison)).concat()));
    assert!(!svg.contains("&nbsp;"), "XML lacks this entity");
    for colour in ["--ink:", "--panel:", "--alarm:"] {
        assert_eq!(svg.matches(colour).count(), 2, "one for each theme: {colour}");
    }
}

#[test]
fn the_page_draws_relays_and_paths_and_the_picture_prefers_paths_to_trees() {
    let mut all = comparison(Topology::Ring, 16);
    let template = all.rows[1].clone();
    let more = [Row::Pruned, Row::Relays, Row::Paths];
    all.rows.extend(more.map(|row| RowFigures { row, ..template.clone() }));
    let html = render(&all);
    let [_, _, _, relays, paths] = figures(&html)[..] else { panic!("five drawings: {html}") };
    assert!(relays.contains("relays, at once") && paths.contains("paths, at once"));
    let svg = picture(&all);
    assert!(svg.contains("paths, at once") && !svg.contains("pruned"), "{svg}");
    all.rows.pop();
    assert!(picture(&all).contains("pruned"));
}

#[test]
fn classic_and_matching_have_the_same_links_on_one_scale() {
    let html = render(&comparison(Topology::Hypercube, 16));
    let [classic, matching] = figures(&html)[..] else { panic!("two drawings: {html}") };
    assert_eq!(paths(classic), paths(matching));
    assert_eq!(classic.matches("--load:100%").count(), 32);
    assert_eq!(matching.matches("--load:25%").count(), 32);
    assert!(html.contains("--load:50%\"/></svg>4</li>"), "the legend has the same scale");
    assert!(!html.contains("are drawn</b>"));
}

#[test]
fn a_large_network_says_what_is_left_out_and_keeps_its_busiest_link() {
    let mut large = comparison(Topology::Hypercube, 1024);
    large.rows[1].link_copies[1] = 16.0;
    let html = render(&large);
    let [classic, matching] = figures(&html)[..] else { panic!("two drawings") };
    assert_eq!(paths(classic), paths(matching));
    assert_eq!(matching.matches("--load:100%").count(), 1);
    assert!(html.contains(&format!("Only {} of the 5120 links are drawn", paths(classic).len())));
    assert!(html.contains("The 1024 nodes are not drawn"));
    assert!(html.len() < 200_000, "{} bytes", html.len());
    assert_eq!(paths(figures(&render(&comparison(Topology::Ring, 1024)))[0]).len(), 1024);
}

#[test]
fn names_from_a_file_stay_text() {
    let mut named = comparison(Topology::Ring, 4);
    named.network.nodes[2] = "<script>\"&\u{202e}".to_owned();
    named.setup.failure = Some(Failure::Link(2, 3));
    let html = render(&named);
    assert!(!html.contains("<script") && !html.contains('\u{202e}'));
    assert!(html.contains("<b>3</b> <bdi>&lt;script&gt;&quot;&amp;\\u{202e}</bdi>"));
    assert!(figures(&html).iter().all(|figure| figure.matches("class=\"failed\"").count() == 1));
}

#[test]
fn the_short_answers_keep_gains_losses_and_overlaps_apart() {
    let difference = |after: f64, verdict| {
        let estimate = |mean| Estimate { mean, ci95: 5.0 };
        let (before, change) = (estimate(100.0), estimate(after - 100.0));
        Difference { before, after: estimate(after), change, verdict }
    };
    let gain = |before, after, time_ms, crossings| Gain {
        effect: Effect::Matching,
        before,
        after,
        reached_percent: difference(100.0, Verdict::Equal),
        time_ms,
        crossings: difference(crossings, Verdict::Gain),
        totals: None,
    };
    let mut mixed = comparison(Topology::Ring, 16);
    mixed.gains = vec![
        gain(Row::MembersTicks, Row::NeighboursTicks, difference(180.0, Verdict::Loss), 25.0),
        gain(Row::OverlayAtOnce, Row::NeighboursAtOnce, difference(95.0, Verdict::NotShown), 40.0),
    ];
    let html = render(&mixed);
    let words = html.split('<').map(|part| part.split_once('>').map_or("", |(_, text)| text));
    let text = words.collect::<String>().replace("&nbsp;", " ");
    for sentence in [
        "Neighbours instead of random members, at ticks: 75 % less load from copies, 80 % more time.",
        "On this ring of 16 nodes, with links of 10 ms:",
        "Time: 80 % more (by 80 ± 5 ms) when nodes wait for ticks; \
         no difference is shown when nodes forward at once.",
        "Link crossings: 60 to 75 % less (by 60 to 75 per broadcast), at ticks and at once.",
        "Of the 4 differences in time and link crossings, 3 are shown, 1 is not shown.",
    ] {
        assert!(text.contains(sentence), "{sentence}\n{text}");
    }
    // Two pairs with the same timing disagree, so the timing alone no longer names the condition.
    (mixed.gains[1].before, mixed.gains[1].after) = (Row::OverlayTicks, Row::NeighboursTicks);
    assert!(render(&mixed).contains("ms) against random members when nodes wait for ticks;"));

    for (after, percent) in [(100.032, "0.03"), (100.27, "0.3"), (100.98, "1")] {
        mixed.gains[0].time_ms = difference(after, Verdict::Loss);
        assert!(render(&mixed).contains(&format!(">{percent}&nbsp;% more")), "{percent}");
    }

    // No range joins the two routes with which relays are compared.
    let relays = |(before, time_ms)| Gain {
        effect: Effect::Relays,
        ..gain(before, Row::Relays, difference(time_ms, Verdict::Gain), 50.0)
    };
    mixed.gains = [(Row::MembersTicks, 11.0), (Row::Pruned, 90.0)].map(relays).to_vec();
    for line in [
        "<p>The default relays instead of classic gossip: <b class=\"matching\">50&nbsp;% less load",
        "<p>The default relays instead of neighbours with pruning: ",
        ">89&nbsp;% less</b> (by 89 ± 5 ms) against random members at ticks.",
        ">10&nbsp;% less</b> (by 10 ± 5 ms) against neighbours with pruning.",
    ] {
        assert!(render(&mixed).contains(line), "{line}");
    }
}

#[test]
fn a_network_without_load_has_only_finite_numbers() {
    let mut idle = comparison(Topology::Bus, 2);
    idle.rows.iter_mut().for_each(|row| row.link_copies.fill(0.0));
    let html = render(&idle);
    assert!(figures(&html).iter().all(|figure| figure.contains("class=\"idle\"")));
    assert!(!html.contains("NaN"));
}
