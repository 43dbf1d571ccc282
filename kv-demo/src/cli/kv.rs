//! `kv-demo kv`.

use std::error::Error;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Read as _, Write as _};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use kv_admin::kv::Store;
use kv_demo::config::SeedAddr;
use kv_demo::config::names::readable;
use kv_demo::members::NodeClient;
use kv_demo::store::VALUE_LEN_MAX;
use kv_demo::stranger;
use kv_demo::terminal::{escape, tell};

use super::{HTTP_DEFAULT, cell, values};

#[derive(Debug, Args)]
pub(crate) struct KvArgs {
    /// HTTP address of a node, or those of a cell's servers, separated by commas
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = values::http_addr, default_value = HTTP_DEFAULT, global = true)]
    http: Vec<SeedAddr>,
    #[command(subcommand)]
    command: KvCommand,
}

#[derive(Debug, Subcommand)]
enum KvCommand {
    /// Print the value of a key; into a pipe or a file, its exact bytes. The exit code is 1 if there is none
    Get {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
    /// Store a value
    Put {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Value, or `-` to read it from standard input
        #[arg(allow_negative_numbers = true)]
        value: OsString,
    },
    /// Delete a key, if it exists
    Delete {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// Delete all keys that begin with KEY
        #[arg(long)]
        recurse: bool,
    },
    /// Print the keys in their order, one per line
    List {
        /// Only keys that begin with this
        prefix: Option<String>,
    },
    /// Print the value of a key in a line, and again after each change; an empty line while there is none. Of
    /// quick changes, only the last may appear
    Watch {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
    },
}

impl KvArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn Error>> {
        let (store, mut out) = (self.store()?, io::stdout().lock());
        let mut print_line = |bytes: &[u8]| writeln!(out, "{}", escape(&readable(bytes)));
        match &self.command {
            KvCommand::Get { key } => {
                let missing =
                    || format!("there is no key `{key}`: `kv-demo kv list` shows the keys");
                let value = store.get(key)?.ok_or_else(missing)?;
                if io::stdout().is_terminal() {
                    let lines =
                        value.strip_suffix(b"\n").unwrap_or(&value).split(|it| *it == b'\n');
                    lines.into_iter().try_for_each(print_line)?;
                } else {
                    out.write_all(&value)?;
                }
            }
            KvCommand::Put { key, value } if value == "-" => store.put(key, &read_input()?)?,
            KvCommand::Put { key, value } => store.put(key, value.as_encoded_bytes())?,
            KvCommand::Delete { key, recurse: false } => store.delete(key.as_bytes())?,
            KvCommand::Delete { key, recurse: true } => store.delete_prefix(key)?,
            KvCommand::List { prefix } => {
                store.list(prefix.as_deref().unwrap_or_default(), |key| Ok(print_line(key)?))?;
            }
            KvCommand::Watch { key } => store.watch(key, |value| {
                if value.is_none() {
                    tell(format!("kv-demo: there is no key `{key}` now"));
                }
                print_line(value.unwrap_or_default())
            })?,
        }
        Ok(out.flush()?)
    }

    /// Finds out whether a node or a cell answers.
    fn store(&self) -> Result<Store, String> {
        const NO_CELL: &str = "no server of a cell answers at these addresses";
        match self.http.as_slice() {
            addrs if addrs.iter().any(stranger::is_cell) => Ok(Store::Cell(cell::client(addrs))),
            [addr] => Ok(Store::Node(NodeClient::new(addr.clone()))),
            addrs => Err(addrs.iter().find_map(stranger::diagnose_cell_port).map_or_else(
                || format!("{NO_CELL}: start one, or name one node"),
                |why| format!("{NO_CELL}; {why}"),
            )),
        }
    }
}

fn read_input() -> Result<Vec<u8>, Box<dyn Error>> {
    let mut value = Vec::new();
    io::stdin().take(VALUE_LEN_MAX as u64 + 1).read_to_end(&mut value)?;
    if value.len() > VALUE_LEN_MAX {
        return Err(format!("the value is too long: use {VALUE_LEN_MAX} bytes at most").into());
    }
    Ok(value)
}
