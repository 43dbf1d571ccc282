//! Internal to Rumormill: the settings, seeds and keys of a member, shared by all commands of `kv-demo`.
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
//! | [`keys`], [`secret`] | key files, tokens, passwords |
//! | [`paths`] | expansion of `~` in the paths that users give |
//! | [`resolve`] | lookup of host and service names |
//! | [`tag`], [`names`] | the tags of a member, and readable forms of names |
//! | [`foreign`] | the warning about a foreign datagram that was not forwarded |
//! | [`greeting`] | what a starting member tells its user about joining |

pub mod advertised;
pub mod exposure;
pub mod flag_values;
pub mod foreign;
pub mod greeting;
pub mod keys;
pub mod names;
mod node_file;
pub mod paths;
pub mod resolve;
pub mod secret;
pub mod server_options;
pub mod settings;
pub mod tag;
mod text;
pub mod wire;

pub use node_file::*;
