//! The names of the gossip tags with which the servers of a cell announce themselves.
//!
//! Servers, nodes and commands of other releases read these names, so a name must never change. The names are short,
//! because all tags of a member must fit into 512 bytes.

/// Tag with the server's ID. On a member without [`PORT`], a tag of this name is the user's.
pub const ID: &str = "coord";
/// Tag with the port for Raft's messages. Every server of a cell has this tag, and no other member has it.
pub const PORT: &str = "coord-port";
/// Tag with the number of servers that are needed to bootstrap a new cell.
pub const EXPECT: &str = "coord-expect";
/// Tag with the ID of the cell, once the server has joined one.
pub const SERVED_CELL: &str = "coord-cell";
/// Tag with the ID of the lost cell from which `kv-demo cell recover` created the server's cell. It makes nodes switch
/// over from the lost cell.
pub const LOST_CELL: &str = "coord-lost-cell";
/// Tag with the highest version (*level*) of the log format that the server can read. A missing tag means level 0.
pub const MAX_LEVEL: &str = "coord-level";
/// Tag with the IDs of the voters that do not respond. Only the leader publishes it, as only the leader can tell.
pub const SILENT: &str = "coord-silent";
/// Tag with the name of the server's health.
pub const HEALTH: &str = "coord-health";
/// Tag of a server whose disk is full (`full-disk`), hangs (`stalled-disk`) or has lost data (`lost-entries`). Nodes and
/// `doctor` read it, whereas servers read only the health.
pub const DAMAGE: &str = "coord-damage";
/// Tag with the address of a server's HTTP API. The address begins with `https://` if the server has TLS.
pub const HTTP: &str = "coord-http";
/// Tag of a server whose HTTP port also accepts connections that are encrypted with the gossip key. A server with TLS
/// or without keys lacks the tag.
pub const NOISE: &str = "coord-noise";
/// Tag with the address of a server's Redis port.
pub const REDIS: &str = "coord-redis";
/// Tag with the memory limit in bytes and the eviction policy, unless both are the defaults.
pub const MEMORY: &str = "coord-memory";
/// Tag of a server that can change its keys while it runs. A server that another program embeds may lack it.
pub const ROTATES_KEYS: &str = "coord-keys";
/// Tag in the WAN pool with the port that accepts forwarded requests. The IP address is the same as for gossip.
pub const WAN_PORT: &str = "coord-wan-port";
/// Tag in the WAN pool of a server that knows no leader. Requests then go to other servers of its datacentre if possible.
pub const IDLE: &str = "coord-idle";
