//! Internal to Rumormill: configuration, addresses, key files and terminal output, shared by all commands of `kv-demo`.
//!
//! The root module has a node's configuration file and its value types: modes, presets, seeds, addresses.
//!
//! | module | contents |
//! |---|---|
//! | [`settings`], [`wire`] | a node's parameters, built from a preset, a mode and overrides |
//! | [`server_options`] | flags that nodes and cells share |
//! | [`exposure`] | the rules by which a member refuses to start with an open port |
//! | [`advertised`] | validation of an advertised address, for `--check` |
//! | [`flag_values`] | parsers for lists, modes and election algorithms |
//! | [`answers`] | response bodies of a node's HTTP API |
//! | [`membership`] | the member list, its changes and round trips, as nodes and cells report them |
//! | [`diagnosis`] | the judgement that `kv-demo doctor` and the status page show |
//! | [`keys`], [`secret`] | key files, tokens, passwords |
//! | [`resolve`] | lookup of host and service names |
//! | [`tag`], [`member_role`] | member tags, and the role of a member according to its tags |
//! | [`port_diagnosis`] | recognises the server behind a port that turned out to be the wrong kind |
//! | [`greeting`] | what a starting member tells its user about joining |
//! | [`program`] | the name by which the program calls itself, and its environment variables |
//! | [`exit`] | the result of a command, and exit codes |
//! | [`signals`] | termination signals |
//! | [`child`] | child processes that run a user's command |
//! | [`names`], [`table`], [`terminal`] | readable names, tables, and escaping of untrusted text on a
//! terminal |
//! | [`output_file`] | atomic replacement of backups, reports and key files |
//! | [`text_file`] | text files with or without a byte-order mark, and with any line ends |

pub mod advertised;
pub mod answers;
pub mod child;
pub mod diagnosis;
pub mod exit;
pub mod exposure;
pub mod flag_values;
pub mod fnv;
pub mod greeting;
pub mod keys;
pub mod member_role;
pub mod membership;
pub mod names;
mod node_file;
pub mod output_file;
pub mod port_diagnosis;
pub mod program;
pub mod resolve;
pub mod secret;
pub mod server_options;
pub mod settings;
pub mod signals;
pub mod table;
pub mod tag;
pub mod terminal;
mod text;
pub mod text_file;
pub mod wire;

pub use node_file::*;
