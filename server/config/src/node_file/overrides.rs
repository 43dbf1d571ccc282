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
        /// Time between gossip ticks, such as 200ms or 0.5s [default: as in the profile]
        #[arg(long = "interval", value_name = "TIME", value_parser = millis)]
        pub gossip_interval_ms: Option<u32>,
        /// Number of members or links to which each tick sends [default: as in the profile]
        #[arg(long, value_name = "N", value_parser = fanout)]
        pub fanout: Option<u32>,
        /// Retransmission factor. Each node sends a broadcast FACTOR times log10 of the cluster's size. In mode
        /// matching this flag needs --prune off, because a pruned tree sends each broadcast once [default: as in the
        /// profile]
        #[arg(long = "retransmit", value_name = "FACTOR", value_parser = retransmit)]
        pub retransmit_mult: Option<u32>,
        /// Whether probes and their acknowledgements also carry broadcasts. Turn this off, with --phase random, to
        /// measure the delay of the ticks alone. In mode matching this flag needs --prune off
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
        /// When a node's first gossip tick happens [default: as in the profile]
        #[arg(long)]
        pub phase: Option<Phase>,
        /// Whether a duplicate of a known broadcast is dropped. If this is off, the duplicate is queued again, as in
        /// the original program. Not for mode matching [default: off for thesis-classic, on for the others]
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub dedup: Option<bool>,
        /// Whether a broadcast is forwarded as soon as it arrives. If this is off, the next tick forwards the
        /// broadcast, and links are not pruned. For the modes classic and matching [default: off for classic, on for
        /// matching]
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub immediate: Option<bool>,
        /// Whether links that deliver duplicates are pruned, so that a tree remains. A pruned link carries only the
        /// ids of broadcasts. For mode matching
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub prune: Option<bool>,
        /// Whether nodes announce the ids of their broadcasts, and request the broadcasts that they have missed. For
        /// mode matching
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub repair: Option<bool>,
        /// Whether nodes keep backup links, which are computed from the member list. These links keep the cluster
        /// connected when other links fail. For mode matching
        #[arg(long, value_name = "on|off", value_parser = switch())]
        pub floor: Option<bool>,
        /// Whether links are listed or found automatically. For the modes thesis-matching and matching [default: auto
        /// in mode matching if no links are listed, else static]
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
