//! The program `sim` under a name that cannot clash with another program's.

fn main() -> std::process::ExitCode {
    kv_swarm::commands::main()
}
