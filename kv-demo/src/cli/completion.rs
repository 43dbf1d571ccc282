//! `kv-demo completion`.

use std::io::{self, Write as _};

use clap::{Args, ValueEnum};
use clap_complete::aot::{Bash, Fish, Zsh, generate};
use kv_terminal::program;

use super::help;

#[derive(Debug, Args)]
pub(crate) struct CompletionArgs {
    /// Shell that reads the script
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl CompletionArgs {
    pub(crate) fn run(&self) -> io::Result<()> {
        // The generators panic on an error of their writer, such as a closed pipe.
        let (all, name, mut script) = (&mut help::command(), program::name(), Vec::new());
        match self.shell {
            Shell::Bash => {
                // For a name with a hyphen, this generator spells the labels of its `case` in two ways.
                let plain = name.replace('-', "_");
                generate(Bash, all, &plain, &mut script);
                let text = String::from_utf8_lossy(&script);
                script = text.replace(&format!(" {plain}\n"), &format!(" {name}\n")).into();
            }
            Shell::Zsh => generate(Zsh, all, name, &mut script),
            Shell::Fish => generate(Fish, all, name, &mut script),
        }
        io::stdout().lock().write_all(&script)
    }
}
