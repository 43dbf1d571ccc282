//! A replicated key-value store as a state machine: it has no socket, clock, thread or file.
//!
//! | module | holds |
//! |---|---|
//! | [`store`] | one replica: reads, writes, merges |
//! | [`exchange`] | anti-entropy between replicas |
//! | `exchange::summary`, `recency` | short statuses; which writes are late, and which are lost |
//! | `exchange::fetch`, `exchange::acks` | fetches of missing writes; acknowledgements of local writes |
//! | `exchange::initial_sync`, `exchange::handoff` | the first synchronization, and the handoff before a node leaves |
//! | `driver` | runs a replica on a gossip node |
//! | [`hlc`] | the hybrid logical clock that orders writes |
//! | [`vector`], [`origin`], `received` | version vectors, and the writes that have arrived from each node |
//! | `out_of_order` | checksum of the writes beyond a gap |
//! | [`Element`] | elements of hashes, sets and sorted sets, each of which is an item |
//! | `item` | the state of a key as a CRDT |
//! | `table`, `index`, `segments` | items by key, and their memory |
//! | `log`, `schedule`, `digest` | items by the number of a write, by expiry; the digest of all values |
//! | `batch`, `wire` | batches of missing writes, and the encoding of messages |
//! | `cells` | sets of cells of the table |
//! | `store::limits` | limits, and the errors of writes |
//! | `store::overflow` | whether writes of other nodes are missing for lack of room |
//! | `store::bookkeeping` | updates of all that is derived from items |
//! | `store::collect`, `store::ephemeral` | garbage collection of tombstones; keys that are deleted when their writer leaves |
//! | `store::elements`, `store::bulk` | writes to single elements, and to all elements of a key |
//! | `store::collections`, `ranked` | index of hashes, sets and sorted sets |
//! | `store::requested_expiry` | expiries for values that have not arrived yet |
//! | `store::evict` | support for evictions |
//! | `store::events`, `store::latest` | events of keys, and the last writes |
//! | `listing` | sorted keys, page by page |
//! | [`saved`] | conversion to records for a disk |
//! | `snapshot` | conversion of a whole store to bytes |
//! | [`plain`] | entries of programs that do not number their writes |
//! | `former_names` | deprecated names of methods |

mod batch;
mod cells;
mod describe;
mod digest;
// For our own runtimes and programs: it changes with them.
#[doc(hidden)]
pub mod driver;
mod element;
pub mod exchange;
mod former_names;
pub mod hlc;
mod index;
mod item;
mod listing;
mod log;
pub mod origin;
mod out_of_order;
pub mod plain;
mod ranked;
mod received;
mod recency;
pub mod saved;
mod schedule;
mod segments;
// For our own runtimes.
#[doc(hidden)]
pub mod snapshot;
pub mod store;
mod table;
pub mod vector;
mod wire;

pub use element::{CollectionKind, Content, Element, ElementUpdate};
pub use exchange::{OutgoingMessage, Replica, SHORT_MAX};
pub use listing::Listing;
pub use origin::{Origin, OriginId};
pub use saved::Changes;
pub use store::{
    Collection, ELEMENT_LEN_MAX, FullPolicy, KEY_LEN_MAX, KeyEvent, LATEST_MAX, Limits, Now,
    SetOptions, Store, VALUE_LEN_MAX, WriteError, WriteReceipt, check, check_element,
};
pub use table::KEY_OVERHEAD;
pub use vector::VersionVector;
pub use wire::{FORMAT, WireError};

// Former names, for programs that were written for earlier versions.
#[doc(hidden)]
pub use self::{
    CollectionKind as Kind, ElementUpdate as Change, FullPolicy as WhenFull,
    OutgoingMessage as Letter, SetOptions as How, VersionVector as Vector, WriteError as Refused,
    WriteReceipt as Written,
};
