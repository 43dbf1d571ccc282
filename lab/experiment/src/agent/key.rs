//! The gossip key of an experiment on several hosts.
//!
//! The coordinator generates the key, and sends it to each agent through the launcher, which is usually SSH. The agent
//! writes the key to the standard input of each node. The key therefore appears in no argument, variable or file.

use std::fmt;
use std::io;

use rumormill::{Key, Keyring};
use serde::{Deserialize, Serialize};

/// A secret that all nodes of one experiment share. Its `Debug` output omits the secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct GossipKey([u8; 32]);

impl GossipKey {
    /// Draws a fresh key from the system's random number generator.
    pub(crate) fn generate() -> io::Result<Self> {
        rumormill_mio::entropy().map(Self)
    }

    /// Reads the key from the first line of standard input, where the agent has written it.
    pub(crate) fn read_from_stdin() -> io::Result<Self> {
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        // The parser's message could quote the line.
        serde_json::from_str(&line).map_err(|_| io::Error::other("the agent has sent no key"))
    }

    /// Returns a keyring with this key alone.
    pub(crate) fn to_keyring(&self) -> Keyring {
        let mut keyring = Keyring::new();
        let key = Key::new(&self.0).expect("32 bytes are a key of AES-256");
        keyring.install(key).expect("an empty keyring has room");
        keyring
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GossipKey").finish_non_exhaustive()
    }
}
