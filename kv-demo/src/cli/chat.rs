//! `kv-demo chat`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{
    NonEmptyStringValueParser, PossibleValue, PossibleValuesParser, TypedValueParser,
};
use kv_common::escape::shell_word;
use kv_config::exposure::{self, Credential, Exposure, Insecure, InsecureParser, Port, PortKind};
use kv_config::settings::Settings;
use kv_config::wire::{WireError, WireOptions};
use kv_config::{Mode, Overrides, Preset, Seed, SeedAddr};
use kv_terminal::terminal::tell;
use rumormill_group::driver::GROUP_LEN_MAX;
use rumormill_group::multicast::Order;
use rumormill_group::multicast::total::Way;
use rumormill_sim::Ratio;

use super::gossip_addr::{AddrLookup, GossipAddr, GossipAddrError};
use super::incomplete_start::{IncompleteStart, Role, StartSettings};
use super::values::{self, Listed, unlisted};
use crate::chat::link_faults::LinkFaults;
use crate::chat::{ChatError, ChatSetup};

#[derive(Debug, Args)]
pub(crate) struct ChatArgs {
    /// Name of the group
    #[arg(long, value_name = "NAME", value_parser = group)]
    group: String,
    /// Order in which lines are delivered; the same for all members of a group
    #[arg(long, value_parser = orders(), default_value = Order::Causal.name())]
    order: Order,
    /// Store the lines and their order in a cell, through these HTTP addresses of its servers or of nodes. Members with
    /// the same cell and group chat with each other, and may join and leave at any time. No gossip is used
    #[arg(long, visible_alias = "http", value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = super::cell::http_addr, conflicts_with_all = ["order", "join", "bind", "expect", "stay", "timeout", "delay", "drop", "profile", "label", "encrypt_key_file", "forward_foreign", "follow_paths"])]
    cell: Vec<SeedAddr>,
    /// Members to join, in the forms that `kv-demo node --join` takes. One is enough
    #[arg(long, value_name = "[NAME/]HOST[:PORT]|_SERVICE,...", value_parser = values::seeds)]
    join: Vec<Listed<Seed>>,
    /// Name of this member [default: its address, and with --cell its number]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Address, interface or subnet to listen on, UDP and TCP; without PORT, any free port. To let other hosts join the first
    /// member, give 0.0.0.0 [default: 127.0.0.1, and 0.0.0.0 if --join names another host]
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = bind_addr)]
    bind: Option<GossipAddr>,
    /// Send nothing until this many members have joined, this one included [default: 2, and 3 for total
    /// orders]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    expect: Option<u16>,
    /// After the input has ended, stay until that of all members has, too, and every line was delivered
    #[arg(long)]
    stay: bool,
    /// Give up when lines from a pipe, or the last lines, have waited this long without progress
    #[arg(long, value_name = "TIME", value_parser = values::millis, default_value = "60s")]
    timeout: u32,
    /// Delay outgoing messages, each by a random time from 0 to twice MS
    #[arg(long, value_name = "MS", value_parser = values::pause, default_value = "0")]
    delay: u32,
    /// Drop this share of outgoing messages, independently for each recipient
    #[arg(long, value_name = "P%", value_parser = drop, default_value = "0%")]
    drop: Ratio,
    /// Defaults for the timing of gossip
    #[arg(long, default_value = "lan")]
    profile: Preset,
    /// Name of the cluster: members with a different label are refused
    #[arg(long, value_name = "NAME")]
    label: Option<String>,
    /// Encrypt all messages with the keys in this file, as `kv-demo node` does
    #[arg(long, value_name = "FILE")]
    encrypt_key_file: Option<PathBuf>,
    /// With the word gossip: listen beyond loopback without a key, so that anybody who reaches the port can read and
    /// write. The variable KV_DEMO_INSECURE has the same effect
    #[arg(long, value_name = "WORD,...", value_delimiter = ',', value_parser = InsecureParser, hide_possible_values = true)]
    insecure: Vec<Insecure>,
    /// Whether to forward the datagrams of other memberlist programs to all members, as `kv-demo node` does
    /// [default: only the broadcasts of Serf and Alertmanager are forwarded]
    #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = kv_config::switch())]
    forward_foreign: Option<bool>,
    /// Send broadcasts to a distant site through the sites that lie on its path, as `kv-demo node` does. This helps on
    /// chains, rings and meshes of distant sites, and gains nothing on a LAN or in a cloud
    #[arg(long)]
    follow_paths: bool,
}

fn bind_addr(text: &str) -> Result<GossipAddr, String> {
    GossipAddr::parse(text, 0, rumormill_net::HostNames::Refused)
}

fn orders() -> impl TypedValueParser<Value = Order> {
    let names = Order::ALL.map(|order| PossibleValue::new(order.name()).help(about(order)));
    let order = |name: String| Order::ALL.into_iter().find(|order| order.name() == name);
    PossibleValuesParser::new(names)
        .try_map(move |name| order(name).ok_or("there is no such order"))
}

const fn about(order: Order) -> &'static str {
    match order {
        Order::None => "As they arrive",
        Order::Fifo => "Lines of each member in the order in which it sent them",
        Order::Causal => "Causal order: no answer before the line that it answers",
        Order::Total(Way::Sequencer) => {
            "The same order for all: one member numbers the lines, and another takes over if it fails"
        }
        Order::Total(Way::Stamps) => {
            "The same order for all: the members agree on a timestamp for each line"
        }
    }
}

fn group(text: &str) -> Result<String, String> {
    match text.len() {
        1..=GROUP_LEN_MAX => Ok(text.to_owned()),
        len => Err(format!("use 1 to {GROUP_LEN_MAX} bytes, and not {len}")),
    }
}

fn drop(text: &str) -> Result<Ratio, String> {
    match text.parse() {
        Ok(Ratio::ONE) => Err("no message would arrive: use less than 100%".to_owned()),
        ratio => ratio.map_err(|error: rumormill_sim::BadRatio| error.to_string()),
    }
}

/// Error that ended the chat: one line that names the fix.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChatFailure {
    #[error(transparent)]
    Address(#[from] GossipAddrError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Chat(#[from] ChatError),
    #[error(transparent)]
    Incomplete(#[from] IncompleteStart),
}

impl ChatArgs {
    pub(crate) fn run(&self) -> Result<(), ChatFailure> {
        if !self.cell.is_empty() {
            let name =
                self.name.clone().unwrap_or_else(|| format!("process {}", std::process::id()));
            let client = super::cell::client(&self.cell);
            return Ok(crate::chat::cell::run(
                &client,
                &self.group,
                &name,
                super::client::is_json(),
            )?);
        }
        let wishes = WireOptions {
            label: self.label.clone(),
            encrypt_key_file: self.encrypt_key_file.clone(),
            ..WireOptions::default()
        };
        let (wire, _, hints) = wishes.grant()?;
        hints.iter().for_each(tell);
        let expect =
            self.expect.unwrap_or(if matches!(self.order, Order::Total(_)) { 3 } else { 2 });
        let millis = |millis: u32| Duration::from_millis(millis.into());
        let seeds = unlisted(&self.join);
        let usual_bind = default_bind(&seeds);
        let lookup = AddrLookup { waits: false, prefers_v6: usual_bind.is_ipv6() };
        let bind = lookup.resolve("--bind", self.bind.as_ref())?.unwrap_or(usual_bind);
        let has_key = !wire.keyring.is_empty();
        self.check_start(bind, &seeds, has_key)?;
        let setup = ChatSetup {
            group: self.group.clone(),
            order: self.order,
            expect: expect.into(),
            name: self.name.clone(),
            bind,
            invitation: Some(self.invitation(bind, has_key)),
            seeds,
            settings: Settings { wire, ..self.settings() },
            forward_foreign: self.forward_foreign,
            link_faults: LinkFaults { delay: millis(self.delay), drop: self.drop },
            stays: self.stay,
            timeout: millis(self.timeout),
        };
        Ok(crate::chat::run(&setup)?)
    }

    /// Refuses a chat that strangers could join.
    fn check_start(
        &self,
        bind: SocketAddr,
        seeds: &[Seed],
        has_key: bool,
    ) -> Result<(), IncompleteStart> {
        let exposure = Exposure {
            ports: vec![Port { flag: "--bind", kind: PortKind::Members, addr: bind }],
            credentials: Vec::from_iter(has_key.then_some(Credential::Key)),
            waived: exposure::waived(&self.insecure),
        };
        let (role, seeds) = (Role::Chat, seeds.to_vec());
        StartSettings {
            role,
            exposure,
            seeds,
            lacks_storage: false,
            allows_trial: false,
            needs_cell: false,
            secret_hints: Vec::new(),
        }
        .check()
    }

    /// Returns the gossip settings, without the label and the keys.
    fn settings(&self) -> Settings {
        let defaults = Settings::new(self.profile, Mode::Matching, Overrides::default());
        Settings { follow_paths: self.follow_paths, ..defaults }
    }

    /// Command for other members to join the group, without the address.
    fn invitation(&self, bind: SocketAddr, has_key: bool) -> String {
        let key_file = self.encrypt_key_file.as_ref().and_then(|path| path.file_name());
        let is_open = !has_key && !bind.ip().to_canonical().is_loopback();
        let flags = [
            Some(("group", self.group.clone())),
            Some(("order", self.order.name().to_owned())),
            self.expect.map(|expect| ("expect", expect.to_string())),
            self.label.clone().map(|label| ("label", label)),
            key_file.map(|name| ("encrypt-key-file", name.to_string_lossy().into_owned())),
            is_open.then(|| ("insecure", Insecure::Gossip.to_string())),
        ];
        let flags = flags.into_iter().flatten();
        let flags = flags.map(|(flag, value)| format!(" --{flag} {}", shell_word(&value)));
        let paths = if self.follow_paths { " --follow-paths" } else { "" };
        format!("kv-demo chat{}{paths}", flags.collect::<String>())
    }
}

/// Returns an address that the seeds can reach. Both sides would report a join over loopback, but no line would cross.
fn default_bind(seeds: &[Seed]) -> SocketAddr {
    let is_loopback = |host: &str| {
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    };
    if seeds.iter().all(|seed| seed.host().is_some_and(is_loopback)) {
        (Ipv4Addr::LOCALHOST, 0).into()
    } else {
        (kv_config::everywhere(seeds).ip(), 0).into()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Command, environment};
    use super::*;

    #[test]
    fn following_paths_reaches_the_member_and_its_invitation() {
        let read = |flags: &str| {
            let line = format!("kv-demo chat --group a {flags}");
            environment::read(line.split_whitespace().map(Into::into).collect(), |_| None)
        };
        for (flags, is_on) in [("", false), ("--follow-paths", true)] {
            let Command::Chat(args) = read(flags).unwrap().command else { panic!("a chat") };
            assert_eq!(args.settings().params().unwrap().follow_paths, is_on);
            assert_eq!(
                args.invitation(default_bind(&[]), false).ends_with(" --follow-paths"),
                is_on
            );
        }
        assert!(read("--follow-paths --cell 127.0.0.1").is_err(), "a cell's chat uses no gossip");
    }

    #[test]
    fn a_chat_listens_beyond_loopback_only_to_join_another_host() {
        let is_open = |seed: &str| default_bind(&[seed.parse().unwrap()]).ip().is_unspecified();
        let seeds = ["127.0.0.1:7000", "localhost:7000", "192.0.2.1:7000", "laptop:7000"];
        assert_eq!(seeds.map(is_open), [false, false, true, true]);
        assert!(default_bind(&[]).ip().is_loopback());
    }
}
