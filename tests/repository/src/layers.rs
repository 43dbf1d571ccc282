//! The dependencies between our packages run one way, as `docs/hacking.md#where-things-are` lists the folders.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;

use crate::files::{files, root};

/// The top folders that hold packages. A package may depend on its own folder, and on those before it.
const LAYERS: [&str; 11] = [
    "core",
    "protocols",
    "net",
    "runtime-mio",
    "runtime-sim",
    "runtime-tokio",
    "server",
    "lab",
    "kv-demo",
    "fuzz",
    "tests",
];

/// What `cargo metadata` says about the packages of all workspaces in the repository.
static PACKAGES: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let mut packages: Vec<Value> = Vec::new();
    for manifest in files().into_iter().filter(|file| file.ends_with("/Cargo.toml")) {
        let path = root().join(&manifest).canonicalize().unwrap();
        if packages.iter().any(|package| Path::new(text(&package["manifest_path"])) == path) {
            continue;
        }
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["metadata", "--format-version=1", "--no-deps", "--manifest-path"]).arg(path);
        let output = cargo.output().unwrap();
        assert!(output.status.success(), "{manifest}: {}", String::from_utf8_lossy(&output.stderr));
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
        packages.extend_from_slice(metadata["packages"].as_array().unwrap());
    }
    packages
});

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn find_package(name: &str) -> &'static Value {
    let package = PACKAGES.iter().find(|package| package["name"] == name);
    package.unwrap_or_else(|| panic!("no package is called {name}"))
}

/// The dependencies of a package, without those of its tests and examples.
fn dependencies(package: &Value) -> impl Iterator<Item = &Value> {
    let all = package["dependencies"].as_array().unwrap();
    all.iter().filter(|dependency| dependency["kind"] != "dev")
}

fn is_ours(dependency: &Value) -> bool {
    dependency["path"].is_string()
}

/// The names of the crates that a package depends on, directly or through our other packages.
fn reachable_crates(name: &str) -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    for dependency in dependencies(find_package(name)) {
        let name = text(&dependency["name"]);
        if names.insert(name) && is_ours(dependency) {
            names.extend(reachable_crates(name));
        }
    }
    names
}

/// The index in [`LAYERS`] of the top folder of a path.
fn find_layer(path: &Value) -> usize {
    let path = Path::new(text(path)).strip_prefix(root().canonicalize().unwrap()).unwrap();
    let layer = LAYERS.iter().position(|layer| path.starts_with(layer));
    layer.unwrap_or_else(|| panic!("add the folder of {} to LAYERS", path.display()))
}

#[test]
fn a_folder_depends_only_on_those_above_it() {
    let mut used = BTreeSet::new();
    let mut upward = Vec::new();
    for package in PACKAGES.iter() {
        let layer = find_layer(&package["manifest_path"]);
        used.insert(layer);
        for dependency in dependencies(package).filter(|dependency| is_ours(dependency)) {
            if find_layer(&dependency["path"]) > layer {
                upward.push((text(&package["name"]), text(&dependency["name"])));
            }
        }
    }
    assert!(upward.is_empty(), "these packages depend on a later folder: {upward:?}");
    assert_eq!(used.len(), LAYERS.len(), "a folder in LAYERS has no package");
}

#[test]
fn settings_need_neither_the_http_server_nor_the_database() {
    let (of_settings, of_node) = (reachable_crates("kv-config"), reachable_crates("kv-node"));
    for name in ["kv-common", "axum", "hyper", "rustls", "redb"] {
        assert!(of_node.contains(name), "a node no longer uses {name}: update this list");
        assert!(!of_settings.contains(name), "kv-config depends on {name}");
    }
}

#[test]
fn the_protocols_need_no_runtime_and_no_socket() {
    let (of_protocols, of_tokio) =
        (reachable_crates("rumormill-cluster"), reachable_crates("rumormill-tokio"));
    for name in ["tokio", "socket2", "getrandom", "rumormill-net"] {
        assert!(of_tokio.contains(name), "rumormill-tokio no longer uses {name}: update this list");
        assert!(!of_protocols.contains(name), "rumormill-cluster depends on {name}");
    }
}

/// The README's first command builds the lab, so a newcomer waits for everything that the lab depends on.
#[test]
fn the_lab_needs_no_server() {
    let of_lab = reachable_crates("kv-lab");
    let of_program = reachable_crates("kv-demo");
    for name in ["kv-node", "rumormill-coord", "kv-common", "mimalloc", "mlua", "rustls"] {
        assert!(of_program.contains(name), "kv-demo no longer uses {name}: update this list");
        assert!(!of_lab.contains(name), "kv-lab depends on {name}");
    }
}

#[test]
fn the_lab_needs_neither_the_diagnosis_nor_the_catalog() {
    let of_lab = reachable_crates("kv-lab");
    assert!(!of_lab.contains("kv-status") && !of_lab.contains("kv-catalog"), "{of_lab:?}");
}

/// The cell still gets that crate through the tokio runtime, which offers elections.
#[test]
fn the_cell_does_not_use_the_groups() {
    let mut of_cell = dependencies(find_package("rumormill-coord"));
    assert!(of_cell.all(|dependency| dependency["name"] != "rumormill-group"));
}

#[test]
fn no_package_compiles_the_test_tools_of_the_simulator() {
    for package in PACKAGES.iter() {
        let has_tools = dependencies(package).any(|dependency| dependency["name"] == "kv-swarm");
        assert!(!has_tools, "{} depends on the swarm", package["name"]);
    }
}

/// A program whose clock can be paused must not be released. Cargo keeps the features of tests out of other builds.
#[test]
fn only_tests_turn_on_the_paused_clock_of_tokio() {
    let simulation = &find_package("rumormill-tokio")["features"];
    assert_eq!(simulation["simulation"][0], "tokio/test-util");
    assert!(simulation["default"].is_null(), "check that no default feature needs the simulation");
    // The comparison of two commits is itself a test. It has its own workspace, so its features reach no other build.
    for package in PACKAGES.iter().filter(|it| it["name"] != "rumormill-regressions") {
        let features = dependencies(package).flat_map(|it| it["features"].as_array().unwrap());
        let is_paused = features.map(text).any(|name| ["simulation", "test-util"].contains(&name));
        assert!(!is_paused, "{} turns on the paused clock outside of its tests", package["name"]);
    }
}

#[test]
fn the_fuzz_targets_of_the_core_need_only_the_core() {
    let fuzz = find_package("rumormill-fuzz");
    assert!(fuzz["features"]["default"].is_null(), "a default feature is built for every target");
    let required = dependencies(fuzz).filter(|it| is_ours(it) && it["optional"] == false);
    let names: Vec<_> = required.map(|dependency| text(&dependency["name"])).collect();
    assert_eq!(names, ["rumormill"]);
}

#[test]
fn a_package_has_no_planted_bug_and_no_test_that_needs_a_file_outside_it() {
    // Only the packages that can be published have a page on docs.rs.
    for package in PACKAGES.iter().filter(|package| package["documentation"].is_string()) {
        let manifest = Path::new(text(&package["manifest_path"]));
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["package", "--list", "--allow-dirty", "--exclude-lockfile", "--manifest-path"]);
        let output = cargo.arg(manifest).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        for file in String::from_utf8(output.stdout).unwrap().lines() {
            let path = manifest.with_file_name(file);
            assert!(!file.ends_with(".patch"), "exclude {} from its package", path.display());
            if file.starts_with("tests/") && file.ends_with(".rs") {
                let source = std::fs::read_to_string(&path).unwrap();
                let reaches_out = source.contains("../../") || source.contains("\"..\"");
                assert!(!reaches_out, "exclude {} from its package", path.display());
            }
        }
    }
}
