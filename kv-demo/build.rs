//! Tells the program its level of optimisation, which Cargo reveals only to build scripts.

fn main() {
    let level = std::env::var("OPT_LEVEL").expect("Cargo sets this variable");
    println!("cargo::rustc-env=OPT_LEVEL={level}");
    println!("cargo::rerun-if-changed=build.rs");
}
