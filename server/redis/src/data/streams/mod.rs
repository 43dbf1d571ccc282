//! Commands on streams and on consumer groups.
//!
//! | module | contents |
//! |---|---|
//! | `entries`, `trim` | `XADD` and other commands on entries; trimming |
//! | `read` | `XREAD` and `XREADGROUP` |
//! | `groups`, `pending` | consumer groups, and pending entries |
//! | `info` | `XINFO` |

mod entries;
mod groups;
mod info;
mod pending;
mod read;
mod trim;

use super::call::DataHandler;
pub(super) use read::ReadOptions;

pub(super) const HANDLERS: &[(&str, DataHandler)] = &[
    ("xack", DataHandler(pending::xack)),
    ("xadd", DataHandler(entries::xadd)),
    ("xautoclaim", DataHandler(pending::xautoclaim)),
    ("xclaim", DataHandler(pending::xclaim)),
    ("xdel", DataHandler(entries::xdel)),
    ("xgroup|create", DataHandler(groups::create)),
    ("xgroup|createconsumer", DataHandler(groups::createconsumer)),
    ("xgroup|delconsumer", DataHandler(groups::delconsumer)),
    ("xgroup|destroy", DataHandler(groups::destroy)),
    ("xgroup|setid", DataHandler(groups::setid)),
    ("xinfo|consumers", DataHandler(info::consumers)),
    ("xinfo|groups", DataHandler(info::groups)),
    ("xinfo|stream", DataHandler(info::stream)),
    ("xlen", DataHandler(entries::xlen)),
    ("xpending", DataHandler(pending::xpending)),
    ("xrange", DataHandler(entries::xrange)),
    ("xread", DataHandler(read::xread)),
    ("xreadgroup", DataHandler(read::xreadgroup)),
    ("xrevrange", DataHandler(entries::xrange)),
    ("xsetid", DataHandler(entries::xsetid)),
    ("xtrim", DataHandler(trim::xtrim)),
];
