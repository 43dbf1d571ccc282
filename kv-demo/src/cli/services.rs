//! Arguments of the commands about services.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use kv_admin::client::{NodeClient, RequestError};
use kv_admin::members::MembersFormat;
use kv_admin::services::{self, HealthCheck, ServiceDefinition};
use kv_config::SeedAddr;
use kv_config::tag::Tag;
use kv_node::services::ServicesConfig;
use kv_terminal::exit::ChangeOutput;
use kv_terminal::terminal::tell;

use super::HTTP_DEFAULT;
use super::client::format;
use super::node_addr::{choose_node, quick_client};
use super::tls::CellTlsArgs;
use super::values::{self, Listed, Scheme};
#[cfg(target_os = "linux")]
use crate::run::Part;
use crate::run::{Run, RunError};

/// Flags of a node about its services.
#[derive(Clone, Debug, Args)]
pub(crate) struct OfferArgs {
    /// Register the services defined by the files in this directory, in Consul's format, as HCL, JSON or TOML.
    /// Changes take effect within seconds
    #[arg(long, value_name = "DIR", env = "KV_DEMO_SERVICES")]
    services: Option<PathBuf>,
    /// With --services: allow checks in these files to run commands. Checks of services registered over HTTP
    /// never may
    #[arg(long, requires = "services")]
    script_checks: bool,
    /// List the services of all live members. Without this flag, the node omits an instance whose member flaps or loses
    /// much of its traffic, as long as another instance passes
    #[arg(long)]
    pub(super) list_excluded: bool,
    /// Addresses of a cell's servers to which the node forwards requests of Consul's clients about keys, locks
    /// and sessions. Separate the addresses by commas, or repeat the flag. Servers that have joined the cluster are
    /// found without this flag. If an address begins with https://, the node uses TLS for all servers of the cell
    #[arg(long, value_name = "HOST:PORT,...", value_parser = values::http_urls, env = "KV_DEMO_CELL")]
    cell: Vec<Listed<(Option<Scheme>, SeedAddr)>>,
    #[command(flatten)]
    pub(super) cell_tls: CellTlsArgs,
}

impl OfferArgs {
    pub(super) fn is_cell_https(&self) -> bool {
        self.cell.iter().flat_map(|urls| &urls.0).any(|(scheme, _)| *scheme == Some(Scheme::Https))
    }

    /// Returns the servers in `--cell`, in the given order.
    pub(super) fn cell_servers(&self) -> impl Iterator<Item = SeedAddr> {
        self.cell.iter().flat_map(|urls| &urls.0).map(|(_, addr)| addr.clone())
    }

    pub(crate) fn config(&self) -> ServicesConfig {
        let (folder, cell) = (self.services.clone(), self.cell_servers().next());
        ServicesConfig { folder, runs_scripts: self.script_checks, cell }
    }
}

/// Definition of a service on the command line.
#[derive(Debug, Args)]
struct DefinitionArgs {
    /// Name of the service, such as web
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Port of the service
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Tags by which clients can filter, such as v2; may be repeated. Write a comma within a tag as '\,'
    #[arg(long, value_name = "TAG,...")]
    tag: Vec<String>,
    /// Metadata for clients; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    meta: Vec<Tag>,
    /// Id of the service, unique on its node [default: NAME]
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Address of the service, if different from the node's
    #[arg(long, value_name = "HOST", value_parser = NonEmptyStringValueParser::new())]
    address: Option<String>,
    /// Health check: a URL to request, an address to connect to, or the time within which the service must
    /// report; may be repeated
    #[arg(long, value_name = "URL|HOST:PORT|TIME")]
    check: Vec<HealthCheck>,
    /// Interval between checks
    #[arg(long, value_name = "TIME", value_parser = values::millis, default_value = "10s")]
    interval: u32,
    /// Address of the node's HTTP API
    #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT)]
    http: SeedAddr,
}

impl DefinitionArgs {
    /// Splits the lists of tags, and warns of a list that looks like one tag, such as `middlewares=login,compress`.
    fn tags(&self) -> Vec<String> {
        let lists: Vec<_> = self.tag.iter().map(|list| values::split_tags(list)).collect();
        let is_cut_value = |pair: &[String]| pair[0].contains('=') && !pair[1].contains('=');
        if lists.iter().any(|tags| tags.windows(2).any(is_cut_value)) {
            tell(format!("kv-demo: --tag was split after NAME=VALUE: {}", values::COMMA_IN_TAG));
        }
        lists.concat()
    }

    fn definition(&self) -> ServiceDefinition {
        ServiceDefinition {
            name: self.name.clone(),
            id: self.id.clone(),
            address: self.address.clone(),
            port: self.port,
            tags: self.tags(),
            meta: self.meta.clone(),
            checks: self.check.clone(),
            interval: Duration::from_millis(self.interval.into()),
        }
    }

    fn client(&self) -> NodeClient {
        quick_client(self.http.clone())
    }
}

#[derive(Debug, Args)]
pub(crate) struct ServiceArgs {
    #[command(subcommand)]
    command: ServiceCommand,
}

#[derive(Debug, Subcommand)]
enum ServiceCommand {
    /// Register a service, replacing one with the same id
    Add(DefinitionArgs),
    /// Deregister a service
    Remove {
        /// Id of the service, by default its name
        #[arg(value_name = "ID")]
        id: String,
        /// Address of the node's HTTP API
        #[arg(long, value_name = "HOST:PORT", value_parser = values::one_http_addr, default_value = HTTP_DEFAULT)]
        http: SeedAddr,
    },
}

impl ServiceArgs {
    pub(crate) fn run(&self) -> Result<(), RequestError> {
        let (change, id) = match &self.command {
            ServiceCommand::Add(args) => {
                services::register(&args.client(), &args.definition())?;
                ("registered", args.id.as_ref().unwrap_or(&args.name))
            }
            ServiceCommand::Remove { id, http } => {
                services::deregister(&quick_client(http.clone()), id)?;
                ("deregistered", id)
            }
        };
        Ok(services::print_change(change, id, format(), &mut ChangeOutput)?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct ServicesArgs {
    /// List the instances of this service
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// HTTP address of a node. Of several addresses, the first at which a node answers is used
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = values::http_addr, default_value = HTTP_DEFAULT)]
    http: Vec<SeedAddr>,
    /// Output format
    #[arg(long, default_value = "table")]
    format: MembersFormat,
}

impl ServicesArgs {
    pub(crate) fn run(&self) -> Result<(), RequestError> {
        let client = quick_client(choose_node(&self.http));
        services::print(&client, self.name.as_deref(), self.format, &mut io::stdout().lock())
    }
}

#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    definition: DefinitionArgs,
    /// Role of this helper process; used by the program itself
    #[cfg(target_os = "linux")]
    #[arg(long, hide = true, overrides_with = "part")]
    part: Option<Part>,
    /// Command to run, after `--`
    #[arg(value_name = "COMMAND", last = true, required = true)]
    command: Vec<OsString>,
}

impl RunArgs {
    /// Returns whether this process is a helper that `run` has started.
    pub(crate) const fn is_helper(&self) -> bool {
        cfg_select! {
            target_os = "linux" => self.part.is_some(),
            _ => false,
        }
    }

    pub(crate) fn run(&self) -> Result<ExitStatus, RunError> {
        let mut service = self.definition.definition();
        // The process id makes the id unique, since a node may run several.
        service.id.get_or_insert_with(|| format!("{}-{}", service.name, std::process::id()));
        let run = Run { client: self.definition.client(), service, command: self.command.clone() };
        #[cfg(target_os = "linux")]
        if let Some(part) = &self.part {
            return part.run(&run);
        }
        run.run()
    }
}
