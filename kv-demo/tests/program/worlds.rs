//! Experiments in simulated worlds, checked against the limits of the network.

use crate::common::{Dir, binary};
use serde_json::Value;

#[test]
fn cities_without_a_list_of_links_have_a_floor_and_copies_between_regions() {
    let dir = Dir::new("cities");
    let out = dir.path().join("out");
    let flags = ["--runtime", "sim", "--delay", "regions", "--topology", "auto", "--nodes", "18"];
    let mut command = binary();
    command.arg("experiment").args(flags).args(["--repeat", "1", "--format", "json", "--out"]);
    let told = command.arg(&out).output().unwrap();
    assert!(told.status.success(), "{}", String::from_utf8_lossy(&told.stderr));
    let results: Value = serde_json::from_slice(&told.stdout).unwrap();
    let groups = results["summary"].as_array().unwrap();
    let modes: Vec<&str> = groups.iter().map(|group| group["mode"].as_str().unwrap()).collect();
    assert_eq!(modes, ["thesis-classic", "classic", "matching"], "thesis-matching needs a list");
    let matching = &groups[2];
    assert_eq!(matching["overlay"], "auto");
    let links = ["links_per_node", "links_max", "link_changes"].map(|name| matching[name].as_f64());
    assert!(links[0] >= Some(2.0) && links[1] >= links[0] && links[2].is_some(), "{links:?}");
    assert!(matching["t_full_p50_over_floor"].as_f64().unwrap() >= 1.0, "{matching}");
    let share = matching["region_copy_share"].as_f64().unwrap();
    assert!(share > 0.0 && share <= 1.0, "{share}");
    let again = binary().arg("report").arg(&out).args(["--format", "json"]).output().unwrap();
    assert!(again.stdout == told.stdout, "the traces give the same figures once more");
    let page = std::fs::read_to_string(out.join("report.html")).unwrap();
    assert!(page.contains("nodes=18&topology=auto&delay=regions"), "the page plays in this world");
}

#[test]
fn processes_have_the_delays_that_they_are_given() {
    let dir = Dir::new("delays");
    let out = dir.path().join("out");
    let world =
        ["--runtime", "processes", "--delay", "uniform:40", "--topology", "ring", "--dim", "2"];
    let flags = ["--modes", "matching", "--overlay", "auto", "--preset", "lan", "--window", "1s"];
    let mut command = binary();
    command.arg("experiment").args(world).args(flags);
    command.args(["--repeat", "1", "--format", "json", "--out"]).arg(&out);
    let told = command.output().unwrap();
    assert!(told.status.success(), "{}", String::from_utf8_lossy(&told.stderr));
    let results: Value = serde_json::from_slice(&told.stdout).unwrap();
    let header = &results["header"];
    assert!(header["delay"] == "uniform:40" && header["world"].is_null(), "{header}");
    let group = &results["summary"][0];
    assert_eq!(group["direct_ms"], 40.0);
    // Crossing a ring of four takes two delays, or one along a link that the nodes added.
    assert!(group["t_full_ms"].as_f64() >= Some(40.0), "{group}");
    assert_eq!(group["overlay"], "auto", "they may find links beside the list");
    assert!(group["links_per_node"].as_f64() >= Some(2.0), "{group}");
    let again = binary().arg("report").arg(&out).args(["--format", "json"]).output().unwrap();
    assert!(again.stdout == told.stdout, "the folder tells of the delays, too");
}

#[test]
fn flags_that_need_a_list_of_links_are_refused_without_one() {
    for (flags, fix) in [
        (&["--modes", "thesis-matching"][..], "--modes classic,matching"),
        (&["--runtime", "sim", "--delay", "file"], "file:PATH"),
    ] {
        let mut command = binary();
        let refused =
            command.args(["experiment", "--topology", "auto"]).args(flags).output().unwrap();
        assert_eq!(refused.status.code(), Some(2));
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(error.lines().count() == 1 && error.contains(fix), "{error}");
    }
    let flood = ["experiment", "calibrate", "--topology", "auto"];
    let refused = binary().args(flood).output().unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("a flood needs them"));
}

#[test]
fn the_joins_of_thousands_of_nodes_are_announced_with_the_flag_that_skips_them() {
    let dir = Dir::new("large-join");
    // The folder cannot be created, so the command ends before it has simulated anything.
    let out = dir.file("file", "").join("out");
    let warns = |flags: &[&str]| {
        let mut command = binary();
        command.args(["experiment", "--runtime", "sim", "--out"]).arg(&out).args(flags);
        String::from_utf8(command.output().unwrap().stderr).unwrap().contains("add --start known")
    };
    assert!(warns(&["--dim", "3,11"]));
    assert!(!warns(&["--dim", "10"]));
    assert!(
        !warns(&["--dim", "11", "--start", "known"]) && !warns(&["--dim", "11", "--start", "join"])
    );
}
