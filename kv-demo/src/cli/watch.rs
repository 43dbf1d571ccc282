//! `kv-demo watch`.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use kv_admin::client::{NodeClient, RequestError};
use kv_admin::members::MembersFormat;
use kv_admin::watch::{Handler, TIME_LIMIT, Watch};
use kv_config::tag::Tag;

use super::node_addr::{NodeAddrArgs, choose_member};
use super::values::{self, Listed, unlisted};

#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    node: NodeAddrArgs,
    /// Only members that have these tags, such as role=web; may be repeated
    #[arg(long, value_name = "NAME=VALUE,...", value_parser = values::tags)]
    tag: Vec<Listed<Tag>>,
    /// Run this command when members join, leave, fail, are removed or change their tags
    #[arg(long, value_name = "COMMAND", value_parser = OsStringValueParser::new().try_map(shell_line))]
    exec: Option<OsString>,
    /// With --exec: kill the command, and all processes that it started, after this time [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = values::millis, requires = "exec")]
    timeout: Option<u32>,
    /// Output format
    #[arg(long, default_value = "table")]
    format: MembersFormat,
}

fn shell_line(line: OsString) -> Result<OsString, &'static str> {
    if line.is_empty() {
        Err("the command is empty: name one, or leave --exec out")
    } else {
        Ok(line)
    }
}

impl WatchArgs {
    pub(crate) fn run(self) -> Result<(), RequestError> {
        let limit = self.timeout.map_or(TIME_LIMIT, |ms| Duration::from_millis(ms.into()));
        let handler = self.exec.map(|command| Handler::new(command, limit)).transpose()?;
        let watch = Watch { tags: unlisted(&self.tag), format: self.format, handler };
        watch.run(&NodeClient::new(choose_member(self.node.addrs())), &mut io::stdout().lock())
    }
}
