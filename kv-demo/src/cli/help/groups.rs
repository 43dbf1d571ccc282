//! Headings under which `node --help`, `cell --help` and the configuration reference list the flags.

use clap::{Arg, Command};

use crate::cli::node::EXPERIMENT;

/// Headings in their order, each with its flags. A name also stands for all flags that continue it after a hyphen,
/// unless another group lists such a flag in full.
pub(in crate::cli) const FLAG_GROUPS: [(&str, &str); 14] = [
    ("General", "config name check log leave-timeout"),
    (
        "Gossip",
        "bind advertise join dns-server tag datacenter zone follow-paths profile label compression forward-foreign",
    ),
    ("Failure detection", "probe indirect suspicion membership"),
    ("Gossip encryption", "encrypt verify accept-key insecure"),
    ("Storage", "data-dir in-memory dev fsync tombstone"),
    ("Raft and elections", "election expect moved-store peers session"),
    ("HTTP API and access control", "http require-token access audit"),
    ("Redis clients", "resp cache maxmemory"),
    ("Services", "services script-checks list-excluded"),
    ("DNS", "dns"),
    ("Forwarding to a cell", "cell ca-file tls-server-name"),
    ("Other datacentres", "wan"),
    ("Other settings", ""),
    (EXPERIMENT, ""),
];

/// Returns the position of a flag's group in [`FLAG_GROUPS`], and the flag's position within the group.
fn position(flag: &Arg) -> (usize, usize) {
    let long = flag.get_long().unwrap_or_default();
    let find = |matches: &dyn Fn(&str) -> bool| {
        let mut groups = FLAG_GROUPS.iter().enumerate();
        groups.find_map(|(group, (_, names))| Some((group, names.split(' ').position(matches)?)))
    };
    let is_start = |name: &str| long.strip_prefix(name).is_some_and(|rest| rest.starts_with('-'));
    let last = FLAG_GROUPS.len() - 1;
    let unlisted = if flag.get_help_heading() == Some(EXPERIMENT) { last } else { last - 1 };
    find(&|name| name == long).or_else(|| find(&is_start)).unwrap_or((unlisted, 0))
}

/// Puts each flag of a server under its heading.
pub(in crate::cli) fn group_flags(mut server: Command) -> Command {
    let mut flags: Vec<_> =
        server.get_arguments().map(|it| (position(it), it.get_id().clone())).collect();
    // Clap orders the headings by their first flags, and `mut_arg` moves a flag to the end.
    let mut order = 0;
    while let Some(next) = (0..flags.len()).min_by_key(|&index| flags[index].0) {
        let ((group, _), id) = flags.remove(next);
        order += 1;
        server =
            server.mut_arg(id, |flag| flag.help_heading(FLAG_GROUPS[group].0).display_order(order));
    }
    server
}
