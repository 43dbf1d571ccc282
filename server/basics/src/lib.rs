//! Internal to Rumormill: small parts that settings, commands and servers all use.
//!
//! Nothing here needs an HTTP server, a database or an async runtime, so that reading settings needs none of them
//! either.
//!
//! | module | content |
//! |---|---|
//! | [`cell_tags`] | names of the gossip tags of a cell's servers |
//! | [`descriptor`] | paths that stand for an open file descriptor |
//! | [`directory`] | durable changes of directories |
//! | [`duration`] | durations in Go's format |
//! | [`escape`] | escaping of untrusted text, for a terminal or a shell |
//! | [`file_limit`] | limit of open files, and so of connections |
//! | [`fnv`] | a short hash that is the same on every node |
//! | [`owner`] | owners of files to which the access is denied |
//! | [`password`] | passwords and tokens |
//! | [`private_file`] | the mode of files with secrets or data |
//! | [`refusal_code`] | codes of HTTP errors |

pub mod cell_tags;
pub mod descriptor;
pub mod directory;
pub mod duration;
pub mod escape;
pub mod file_limit;
pub mod fnv;
pub mod owner;
pub mod password;
pub mod private_file;
pub mod refusal_code;
