//! `kv-demo compare`: processes beside virtual time, networks from files, and bad flags.

use std::process::Command;

use kv_lab::compare::{Comparison, Estimate, FILE_NAME, Row, RowFigures, Targets};

use crate::common::{Dir, binary, misuse};

fn command(dir: &Dir, flags: &str) -> Command {
    let mut command = binary();
    command.current_dir(dir.path()).arg("compare").args(flags.split_whitespace());
    command
}

fn compare(dir: &Dir, flags: &str) -> Comparison {
    let output = command(dir, flags).args(["--format", "json", "--out", "out"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let stored = Comparison::read(&dir.path().join("out").join(FILE_NAME)).unwrap();
    assert_eq!(serde_json::from_slice::<Comparison>(&output.stdout).unwrap(), stored);
    std::fs::remove_dir_all(dir.path().join("out")).unwrap();
    stored
}

#[test]
fn a_stored_comparison_is_replaced_neither_by_another_nor_by_an_experiment() {
    let dir = Dir::new("compare-occupied");
    let flags = "--runtime sim --nodes 4 --out kept";
    assert!(command(&dir, flags).output().unwrap().status.success());
    let mut experiment = binary();
    experiment.current_dir(dir.path()).args(["experiment", "--runtime", "sim", "--out", "kept"]);
    for mut again in [command(&dir, flags), experiment] {
        let output = again.output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains("name another --out"), "{message}");
    }
}

/// At ticks, each node of a ring sends two copies to each neighbour of its overlay, whatever the timing is. So processes
/// must load every link exactly as simulated nodes do, also on the detour around a failed link.
#[test]
fn processes_load_the_same_links_as_simulated_nodes() {
    let dir = Dir::new("compare-runtimes");
    let flags = "--topology ring --nodes 6 --repeat 2 --broadcasts 1 --interval 500ms --fail-link 1,2 \
                 --rows overlay-ticks,neighbours-ticks";
    let (real, simulated) =
        (compare(&dir, flags), compare(&dir, &format!("{flags} --runtime sim")));
    assert_eq!(real.rows.len(), 2);
    for (real, simulated) in real.rows.iter().zip(&simulated.rows) {
        assert_eq!(real.link_copies, simulated.link_copies, "{}", real.row);
        assert_eq!(real.reached_percent, simulated.reached_percent, "{}", real.row);
        // No node is nearer than three links of 10 ms to all others.
        assert!(real.time_ms.mean >= 30.0, "{real:?}");
    }
}

/// On a bus of six nodes, direct copies cross 9 to 15 links, depending on the origin. Along the paths they cross 5.
#[test]
fn processes_follow_paths_only_in_the_row_for_paths() {
    let dir = Dir::new("compare-paths");
    let flags = "--topology bus --nodes 6 --link-delay 40ms --interval 50ms --repeat 2 --broadcasts 6 \
                 --rows relays,paths";
    let comparison = compare(&dir, flags);
    let [relays, paths] = &comparison.rows[..] else { panic!("{:?}", comparison.rows) };
    // A busy machine distorts some round trips, and those pieces fall back to direct copies.
    assert!(paths.crossings.mean < 0.85 * relays.crossings.mean, "{}", comparison.to_text(80));
}

#[test]
#[ignore = "takes a minute on a quiet machine, and random targets can differ by chance"]
fn the_command_without_flags_agrees_with_virtual_time() {
    let dir = Dir::new("compare-default");
    let (real, simulated) = (compare(&dir, ""), compare(&dir, "--runtime sim --repeat 5"));
    println!("{}\n{}", real.to_text(80), simulated.to_text(80));
    let counts = |row: &RowFigures| [row.copies, row.crossings, row.busiest_link, row.bytes];
    let figures = |row: &RowFigures| counts(row).into_iter().chain([row.time_ms]);
    let is_below = |(a, b): (Estimate, Estimate)| a.mean + a.ci95 < b.mean - b.ci95;
    let pairs: Vec<_> = real.rows.iter().zip(&simulated.rows).collect();
    for &(real, simulated) in &pairs {
        for (a, b) in counts(real).into_iter().zip(counts(simulated)) {
            assert!((a.mean - b.mean).abs() <= 0.1 * b.mean, "{}: {a} and {b}", real.row);
        }
        for &(other_real, other_simulated) in &pairs {
            let below = figures(real).zip(figures(other_real)).map(is_below);
            let above = figures(other_simulated).zip(figures(simulated)).map(is_below);
            let is_reversed = below.zip(above).any(|(below, above)| below && above);
            assert!(!is_reversed, "{} and {}", real.row, other_real.row);
        }
    }
}

#[test]
fn a_file_gives_the_delays_and_the_names_of_nodes() {
    let dir = Dir::new("compare-file");
    dir.file("cities.txt", "Graz Wien 5ms\nWien Linz 7ms\nLinz Graz 30ms\n");
    let flags = "--runtime sim --topology file:cities.txt";
    let comparison = compare(&dir, flags);
    assert!(
        comparison.conditions().contains("3 links of 5 to 30 ms"),
        "{}",
        comparison.conditions()
    );
    assert_eq!(comparison.rows.len(), 9);
    // The slow link is on no shortest path, until another link fails.
    let slow = comparison.network.links.iter().position(|link| link.delay_ms > 20.0).unwrap();
    assert!(comparison.rows.iter().all(|figures| figures.link_copies[slow] < 1e-9));
    let comparison = compare(&dir, &format!("{flags} --fail-link Graz,Wien"));
    assert!(comparison.figures(Row::Repaired).is_some());
    let mut neighbours =
        comparison.rows.iter().filter(|it| it.row.targets() == Targets::Neighbours);
    assert!(neighbours.all(|figures| figures.link_copies[slow] >= 1.0));
}

#[test]
fn bad_flags_are_refused_with_their_fix_and_leave_no_folder() {
    let dir = Dir::new("compare-flags");
    dir.file("partly.txt", "a b 5ms\nb c\n");
    for (flags, fix) in [
        ("--topology auto", "choose another topology"),
        ("--nodes 12", "use a power of two"),
        ("--nodes 256", "add --runtime sim"),
        ("--nodes 4096 --runtime sim", "at most 2048 nodes"),
        ("--link-capacity 1Mbit", "add --runtime sim"),
        ("--link-delay 1s", "add --runtime sim"),
        ("--payload 20000", "at most 16384 bytes"),
        ("--fail-node 17", "a number from 1 to 16"),
        ("--fail-node 0", "a number from 1 to 16"),
        ("--fail-node 1 --nodes 2", "at least 3 nodes"),
        ("--fail-link 1,5 --topology ring", "name a link, such as Node1,Node"),
        ("--topology file:partly.txt --nodes 3", "leave --nodes out"),
    ] {
        let message = misuse(&mut command(&dir, flags));
        assert!(message.contains(fix), "{flags}: {message}");
    }
    let output = command(&dir, "--topology file:partly.txt").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("no delay for the link from b to c"));
    assert!(!dir.path().join("out").exists());
}

#[test]
fn the_output_says_when_a_flag_replaces_the_delays_of_a_file() {
    let dir = Dir::new("compare-replaced");
    dir.file("timed.txt", "a b 5ms\nb c 7ms\n");
    dir.file("bare.txt", "a b\nb c\n");
    for (flags, is_replaced) in [
        ("timed.txt --link-delay 3ms", true),
        ("timed.txt", false),
        ("bare.txt --link-delay 3ms", false),
    ] {
        let flags = format!("--runtime sim --repeat 2 --broadcasts 1 --topology file:{flags}");
        let output = command(&dir, &flags).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        assert_eq!(said.contains("--link-delay replaces the delays"), is_replaced, "{said}");
    }
}
