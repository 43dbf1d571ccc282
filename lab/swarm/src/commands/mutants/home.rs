//! The crates that support mutation testing, with the locations of their patches and tests.

use std::path::Path;

use clap::ValueEnum;

/// A crate that has a directory of patches, each of which adds a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TargetCrate {
    Core,
    Group,
    Coord,
    Store,
}

impl TargetCrate {
    /// Folder of the patches.
    pub(super) const fn mutants(self) -> &'static str {
        match self {
            Self::Core => "lab/swarm/mutants",
            Self::Group => "protocols/group/mutants",
            Self::Coord => "server/cell/mutants",
            Self::Store => "protocols/store/mutants",
        }
    }

    /// Returns the packages whose tests can detect the bugs, each as `[directory, package, test program]`.
    ///
    /// Unit tests are always those of the first package.
    const fn packages(self) -> &'static [[&'static str; 3]] {
        match self {
            Self::Core => &[["core", "rumormill", "it"], ["lab/swarm", "kv-swarm", "it"]],
            Self::Group => &[["protocols/group", "rumormill-group", "main"]],
            Self::Coord => &[["server/cell", "rumormill-coord", "it"]],
            Self::Store => &[["protocols/store", "rumormill-store", "it"]],
        }
    }

    /// Returns the package that has the module of a test, or else the first package.
    ///
    /// The module's whole path decides, because two packages may have top-level modules of the same name.
    pub(super) fn package_of(self, workspace: &Path, test: &str) -> [&'static str; 3] {
        let module = test.rsplit_once("::").map_or("", |(module, _)| module).replace("::", "/");
        let has_module = |folder: &str| {
            let path = workspace.join(folder).join("tests").join(&module);
            path.is_dir() || path.with_extension("rs").exists()
        };
        let packages = self.packages();
        *packages.iter().find(|[folder, ..]| has_module(folder)).unwrap_or(&packages[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_name_that_two_packages_share_leads_to_the_package_of_the_test() {
        let workspace = std::env::temp_dir().join(format!("sim-home-{}", std::process::id()));
        for module in ["core/tests/relays", "lab/swarm/tests/relays"] {
            std::fs::create_dir_all(workspace.join(module)).unwrap();
        }
        std::fs::write(workspace.join("lab/swarm/tests/relays/contract.rs"), "").unwrap();
        let package = |test| TargetCrate::Core.package_of(&workspace, test)[1];
        assert_eq!(package("relays::a_test"), "rumormill");
        assert_eq!(package("relays::contract::a_test"), "kv-swarm");
        assert_eq!(package("lib::relays::contract::a_test"), "rumormill");
        std::fs::remove_dir_all(&workspace).unwrap();
    }
}
