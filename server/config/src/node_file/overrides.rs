//! Settings that replace those of a preset, and switches for parts of a mode.

use clap::{Arg, Args as _, Command};
use serde_json::Value;

use super::declare::option_group;
use super::values::{fanout, links, millis, retransmit, switch};
use super::{Mode, Phase, Preset};

option_group! {
    /// Changes to a preset, from a command line or from a file for all of its nodes.
    ///
    /// Each value is checked alone here; the node checks that they fit together.
    #[derive(Copy)]
    pub struct Overrides {
        /// Algorithm by which broadcasts spread.
        #[arg(skip)]
        pub mode: Option<Mode>,
        /// Preset that the other settings change.
        #[arg(skip)]
        #[serde(alias = "profile")]
        pub preset: Option<Preset>,
        /// Time between gossip ticks, such as 200ms or 0.5s
        #[arg(long = "interval", value_name = "TIME", value_parser = millis)]
        pub gossip_interval_ms: Option<u32>,
        /// Members or links that a tick sends to
        #[arg(long, value_name = "N", value_parser = fanout)]
        pub fanout: Option<u32>,
        /// Each node sends a rumour this many times log10 of the cluster's size. Not in mode matching,
        /// whose trees repeat nothing, unless with --prune off
        #[arg(long = "retransmit", value_name = "FACTOR", value_parser = retransmit)]
        pub retransmit_mult: Option<u32>,
        /// Whether rumours also ride on probes and their answers. Off and with --phase random, a bus
        /// shows the chain's own time. Not in mode matching unless with --prune off
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub piggyback: Option<bool>,
        /// Maximum size of an outgoing datagram, in bytes.
        #[arg(skip)]
        pub packet_size_max: Option<u32>,
        /// Time between probes, in milliseconds.
        #[arg(skip)]
        pub probe_interval_ms: Option<u32>,
        /// Time between push/pull exchanges, in milliseconds; 0 turns them off.
        #[arg(skip)]
        pub push_pull_interval_ms: Option<u32>,
        /// When ticks begin: one interval after the start, as memberlist's do, or at random [default: as in
        /// the profile]
        #[arg(long)]
        pub phase: Option<Phase>,
        /// Modes thesis-classic, thesis-matching and classic: whether a copy of what is known is dropped,
        /// or queued again as the original's baseline does [default: off for thesis-classic, on for the
        /// others]
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub dedup: Option<bool>,
        /// Modes classic and matching: whether rumours are forwarded the moment they arrive; off,
        /// ticks send them, and nothing is pruned unless --prune says so [default: off for classic,
        /// on for matching]
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub immediate: Option<bool>,
        /// Mode matching: whether links that bring duplicates carry ids only from then on, so that a
        /// tree remains
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub prune: Option<bool>,
        /// Mode matching: whether nodes tell each other what they have, and ask for what they lack
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub repair: Option<bool>,
        /// Mode matching: whether links computed from the members keep the cluster connected when
        /// others die
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub floor: Option<bool>,
        /// Modes thesis-matching and matching: where their links come from [default: auto in mode matching
        /// if none are listed, else static]
        #[arg(long = "overlay", value_name = "OVERLAY", value_parser = links())]
        pub find_links: Option<bool>,
    }
}

impl Overrides {
    /// Converts the settings to flags of `kv-demo node`, as far as there are flags.
    #[must_use]
    pub fn words(&self) -> Vec<String> {
        // Every setting can be represented in JSON.
        let said = serde_json::to_value(self).unwrap_or_default();
        let words = |flag: &Arg| {
            let key = flag.get_id().as_str();
            let value = match said.get(key)? {
                Value::Bool(finds) if key == "find_links" => {
                    if *finds { "auto" } else { "static" }.to_owned()
                }
                Value::Bool(is_on) => if *is_on { "on" } else { "off" }.to_owned(),
                Value::String(word) => word.clone(),
                time if key.ends_with("_ms") => format!("{time}ms"),
                number => number.to_string(),
            };
            Some([format!("--{}", flag.get_long()?), value])
        };
        let flags = Self::augment_args(Command::new("node"));
        flags.get_arguments().filter_map(words).flatten().collect()
    }
}
