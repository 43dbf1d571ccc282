//! The program `sim`, which runs simulated clusters under random faults that are generated from a seed.

fn main() -> std::process::ExitCode {
    kv_swarm::commands::main()
}
