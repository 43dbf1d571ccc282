//! Configuration files for a plan, in the original's INI format or in TOML. [`kv_config`] reads both.

use core::fmt::{self, Write as _};
use core::net::SocketAddr;
use std::borrow::Cow;

use super::{NodePlan, Plan, title};

/// Formats the plan as the original's INI file: a section per node with the original's keys in their order, quoted
/// neighbours, and an empty line after each section.
///
/// Node1 has itself as seed, as in the original.
#[must_use]
pub(crate) fn to_ini(plan: &Plan) -> String {
    collect(|out| plan.nodes.iter().try_for_each(|node| write_ini_section(out, node)))
}

/// Formats the plan as TOML, with a table `[nodes.NAME]` per node as documented in [`kv_config`].
#[must_use]
pub(crate) fn to_toml(plan: &Plan) -> String {
    collect(|out| {
        let Plan { topology, nodes } = plan;
        writeln!(out, "# A {}.", title(*topology, nodes.len()))?;
        writeln!(out, "[defaults]\nin_memory = true")?;
        nodes.iter().try_for_each(|node| write_toml_table(out, node))
    })
}

fn collect(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut out = String::new();
    write(&mut out).expect("writing to a String cannot fail");
    out
}

fn write_ini_section(out: &mut String, node: &NodePlan) -> fmt::Result {
    let seed = node.seed.unwrap_or(node.advertise);
    writeln!(out, "[{}]", ini_name(&node.name))?;
    writeln!(out, "bindAddr={}", node.bind.ip())?;
    writeln!(out, "advertiseAddr={}", node.advertise.ip())?;
    writeln!(out, "bindPort={}", node.bind.port())?;
    writeln!(out, "memberlistAddr={}", seed.ip())?;
    writeln!(out, "memberlistPort={}", seed.port())?;
    writeln!(out, "neighbors=\"{}\"", join(&node.neighbors, ","))?;
    writeln!(out, "port={}", node.http.port())?;
    writeln!(out)
}

fn write_toml_table(out: &mut String, node: &NodePlan) -> fmt::Result {
    writeln!(out)?;
    writeln!(out, "[nodes.{}]", toml_key(&node.name))?;
    writeln!(out, "bind = \"{}\"", node.bind)?;
    writeln!(out, "advertise = \"{}\"", node.advertise)?;
    writeln!(out, "http = \"{}\"", node.http)?;
    if let Some(seed) = node.seed {
        writeln!(out, "join = [\"{seed}\"]")?;
    }
    if node.neighbors.is_empty() {
        return Ok(());
    }
    writeln!(out, "neighbors = [\"{}\"]", join(&node.neighbors, "\", \""))
}

/// Replaces brackets, which a section name cannot contain.
fn ini_name(name: &str) -> String {
    name.replace('[', "(").replace(']', ")")
}

/// Formats a TOML key, quoted if necessary.
fn toml_key(name: &str) -> Cow<'_, str> {
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !name.is_empty() && name.bytes().all(is_bare) {
        return name.into();
    }
    format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"")).into()
}

fn join(addresses: &[SocketAddr], separator: &str) -> String {
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    addresses.join(separator)
}

#[cfg(test)]
mod tests {
    use core::net::IpAddr;

    use kv_config::{Format, load};

    use super::super::{Fit, ParsedNetwork, Ports, Topology};
    use super::*;

    #[test]
    fn ini_has_the_originals_shape() {
        let plan = plan(Topology::Ring, 1, &["10.0.0.1", "10.0.0.2"]);
        assert_eq!(
            to_ini(&plan),
            "[Node1]\n\
             bindAddr=0.0.0.0\n\
             advertiseAddr=10.0.0.1\n\
             bindPort=30000\n\
             memberlistAddr=10.0.0.1\n\
             memberlistPort=30000\n\
             neighbors=\"10.0.0.2:30000\"\n\
             port=30500\n\
             \n\
             [Node2]\n\
             bindAddr=0.0.0.0\n\
             advertiseAddr=10.0.0.2\n\
             bindPort=30000\n\
             memberlistAddr=10.0.0.1\n\
             memberlistPort=30000\n\
             neighbors=\"10.0.0.1:30000\"\n\
             port=30500\n\
             \n"
        );
    }

    #[test]
    fn toml_has_a_table_per_node() {
        let plan = plan(Topology::Ring, 2, &["::1"]);
        let text = to_toml(&plan);
        assert!(text.starts_with(
            "# A ring: 4 nodes.\n\
             [defaults]\n\
             in_memory = true\n\
             \n\
             [nodes.Node1]\n\
             bind = \"[::1]:30000\"\n\
             advertise = \"[::1]:30000\"\n\
             http = \"[::1]:30500\"\n\
             neighbors = [\"[::1]:30001\", \"[::1]:30003\"]\n\
             \n\
             [nodes.Node2]\n"
        ));
        assert!(text.contains("\njoin = [\"[::1]:30000\"]\n"));
    }

    #[test]
    fn every_node_of_a_plan_reads_back_from_both_formats() {
        for topology in Topology::ORIGINAL.into_iter().chain([Topology::Auto]) {
            for hosts in [
                &["127.0.0.1"][..],
                &["127.0.0.1", "127.0.0.2"],
                &["10.0.0.1", "10.0.0.2", "10.0.0.3"],
                &["2001:db8::1", "2001:db8::2"],
            ] {
                let plan = plan(topology, 4, hosts);
                let (ini, toml) = (to_ini(&plan), to_toml(&plan));
                for node in &plan.nodes {
                    assert_reads_back(node, &ini, Format::Ini);
                    assert_reads_back(node, &toml, Format::Toml);
                }
            }
        }
    }

    #[test]
    fn nodes_of_a_file_keep_their_names_in_both_formats() {
        let names = ["New York", "München", "a.b", r#"the "hub" \ 1"#, "1", "図[1]"];
        let list: String =
            (1..=6).map(|node| format!("# node {node}: {}\n", names[node - 1])).collect();
        let text = format!("{list}1 2\n2 3\n3 4\n4 5\n5 6\n");
        let graph =
            ParsedNetwork::from_text("x.txt".as_ref(), &text, Fit::default()).unwrap().graph;
        let plan = Plan::of(&graph, &["127.0.0.1".parse().unwrap()], Ports::default()).unwrap();
        for (node, name) in plan.nodes.iter().zip(names) {
            assert_eq!(node.name, name);
            assert_reads_back(node, &to_toml(&plan), Format::Toml);
            let in_ini = NodePlan { name: ini_name(name), ..node.clone() };
            assert_reads_back(&in_ini, &to_ini(&plan), Format::Ini);
        }
    }

    fn assert_reads_back(node: &NodePlan, text: &str, format: Format) {
        let (folder, is_toml) = (tempfile::tempdir().unwrap(), format == Format::Toml);
        let path = folder.path().join(if is_toml { "plan.toml" } else { "plan.ini" });
        std::fs::write(&path, text).unwrap();
        let (read, flags) = load(&path, &node.name, &["in-memory"]).unwrap();
        assert_eq!(flags.len(), usize::from(is_toml), "only an INI file implies --in-memory");
        assert_eq!(read.name, node.name);
        assert_eq!(read.bind, node.bind);
        assert_eq!(read.advertise, Some(node.advertise));
        assert_eq!(read.http, Some(node.http));
        assert_eq!(read.neighbors, node.neighbors);
        let seeds: Vec<String> = read.seeds.iter().map(ToString::to_string).collect();
        let expected: Vec<String> = node.seed.iter().map(ToString::to_string).collect();
        assert_eq!(seeds, expected);
    }

    fn plan(topology: Topology, dim: u32, hosts: &[&str]) -> Plan {
        let hosts: Vec<IpAddr> = hosts.iter().map(|host| host.parse().unwrap()).collect();
        Plan::new(topology, dim, &hosts, Ports::default()).unwrap()
    }
}
