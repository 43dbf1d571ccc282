//! Services that run beside this node: their registration, health checks and publication to other nodes.
//!
//! | module | its task |
//! |---|---|
//! | `agent` | holds the services, and applies requests, files and results of checks to them |
//! | `announce` | publishes services to other nodes |
//! | `check_task` | runs a check again and again |
//! | `registration` | state of one service |
//! | `saved` | keeps on disk what no file holds |
//! | `files`, `definition_file` | follow a folder with definitions; content of one file |
//! | `external` | requests about machines without a node |
//! | `definition`, `check_definition` | definitions of services and checks, from files and requests |
//! | `probe` | runs a check once |
//! | `fields`, `document` | read fields from the tree into which JSON, HCL and TOML are parsed |
//! | `view` | lists services for people |
//!
//! Checks run as tasks on a separate thread. The event loop receives only the results.

mod agent;
mod announce;
mod check_definition;
mod check_task;
mod definition;
mod definition_file;
mod document;
mod external;
mod fields;
mod file_error;
mod files;
mod probe;
mod registration;
mod saved;
mod view;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kv_config::SeedAddr;

pub(crate) use agent::{Agent, ChangeError, Found};
pub(crate) use definition::{read_check, read_report, read_service};
pub(crate) use external::ExternalChange;
pub(crate) use file_error::FileError;
use files::DefinitionFolder;
use registration::Registration;
use saved::SavedEntry;
pub(crate) use view::{failing_checks, first_service_names, service_names, services_named};

/// Settings of services and of Consul's API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServicesConfig {
    /// Folder with definitions of services.
    pub folder: Option<PathBuf>,
    /// True if checks from the folder's files may run commands.
    pub runs_scripts: bool,
    /// Server of a cell that answers requests about keys, locks and sessions. `None`: a cell in the gossip cluster.
    pub cell: Option<SeedAddr>,
}

impl ServicesConfig {
    /// Reads the services that were registered before a restart, and those that the folder defines.
    pub(crate) fn read(&self, data_dir: Option<&Path>) -> Result<InitialServices, FileError> {
        let (mut saved, mut registrations) = (Vec::new(), BTreeMap::new());
        if let Some(data_dir) = data_dir {
            saved = saved::load(data_dir)?;
            for entry in saved.iter().filter(|entry| entry.external.is_none()) {
                let registration = Registration::from_saved(entry.clone());
                let registration =
                    registration.map_err(|error| saved::unusable(data_dir, &error))?;
                registrations.insert(entry.id.clone(), registration);
            }
        }
        let folder = self.folder.as_ref().map(|it| DefinitionFolder::open(it, self.runs_scripts));
        Ok(InitialServices { saved, registrations, folder: folder.transpose()? })
    }
}

/// Services of a node at startup.
#[derive(Debug)]
pub(crate) struct InitialServices {
    /// Content of `services.json`.
    saved: Vec<SavedEntry>,
    /// Registrations by service ID.
    registrations: BTreeMap<String, Registration>,
    folder: Option<DefinitionFolder>,
}
