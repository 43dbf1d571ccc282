//! The program `sim` under a name that cannot clash with another program's.

fn main() -> std::process::ExitCode {
    rumormill_sim::commands::main()
}
