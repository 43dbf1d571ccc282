//! Transactions: commands queued until `EXEC`, and watched keys.

use bytes::Bytes;

use crate::reply::{Fault, Reply};
use crate::request::{COMMAND_LEN_MAX, cost};

/// Commands of a client since `MULTI`.
#[derive(Debug, Default)]
pub struct Transaction {
    commands: Vec<Vec<Bytes>>,
    cost: usize,
    is_broken: bool,
}

impl Transaction {
    /// Queues a command until `EXEC`.
    ///
    /// # Errors
    ///
    /// The commands are too long in total. All are discarded, and `EXEC` will fail.
    pub fn add(&mut self, words: &[Bytes]) -> Result<Reply, Fault> {
        if self.is_broken {
            // The transaction will not be executed, so there is no need to store commands.
            self.abort();
            return Ok(Reply::Word("QUEUED"));
        }
        self.cost += size_of::<Vec<Bytes>>() + words.iter().map(cost).sum::<usize>();
        if self.cost > COMMAND_LEN_MAX {
            self.abort();
            return Err("the transaction is too long".into());
        }
        // The words are slices of a longer buffer, and would keep the whole buffer in memory.
        self.commands.push(words.iter().map(|word| Bytes::copy_from_slice(word)).collect());
        Ok(Reply::Word("QUEUED"))
    }

    /// Makes `EXEC` fail because a command was refused. The queued commands are freed at the next
    /// [`add`](Self::add).
    pub const fn refuse(&mut self) {
        self.is_broken = true;
    }

    /// Makes `EXEC` fail, and frees the queued commands at once, which a `const` function cannot do.
    pub(crate) fn abort(&mut self) {
        *self = Self { is_broken: true, ..Self::default() };
    }

    /// Number of queued commands.
    pub(crate) const fn queued(&self) -> usize {
        self.commands.len()
    }

    /// Memory that the commands take, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.cost
    }

    /// Returns the commands for execution.
    ///
    /// # Errors
    ///
    /// A command was refused.
    pub fn commands(self) -> Result<Vec<Vec<Bytes>>, Fault> {
        if self.is_broken {
            let line = "Transaction discarded because of previous errors.";
            return Err(Fault::new("EXECABORT", line));
        }
        Ok(self.commands)
    }
}

/// Maximum number of keys that a client watches.
pub const WATCHED_MAX: usize = 16_384;

/// Watched key, with the version at the time of `WATCH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedKey {
    /// Number of the database.
    pub db: u8,
    /// Name of the key.
    pub key: Bytes,
    /// Version of the key, which differs after each change.
    pub version: u64,
}

/// Keys that a client watches.
#[derive(Debug, Default)]
pub struct WatchedKeys {
    keys: Vec<WatchedKey>,
    bytes: usize,
}

impl WatchedKeys {
    /// Watches further keys. `version` returns the present version of a key.
    ///
    /// # Errors
    ///
    /// There are more than [`WATCHED_MAX`].
    pub fn add(
        &mut self,
        db: u8,
        keys: &[Bytes],
        version: impl Fn(&Bytes) -> u64,
    ) -> Result<(), Fault> {
        if self.keys.len() + keys.len() > WATCHED_MAX {
            return Err(format!("a connection watches at most {WATCHED_MAX} keys").into());
        }
        for key in keys {
            // The word is a slice of a longer buffer, and would keep the whole buffer in memory.
            let watched =
                WatchedKey { db, key: Bytes::copy_from_slice(key), version: version(key) };
            self.keys.push(watched);
            self.bytes += size_of::<WatchedKey>() + key.len();
        }
        Ok(())
    }

    /// Memory that the keys take, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stops watching. Returns the keys that were watched.
    pub fn take(&mut self) -> Vec<WatchedKey> {
        core::mem::take(self).keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::words;

    #[test]
    fn an_aborted_transaction_stores_no_commands() {
        const fn refuse(transaction: &mut Transaction) {
            transaction.refuse();
        }
        let mut transaction = Transaction::default();
        transaction.add(&words("set a 1")).unwrap();
        let before = transaction.bytes();
        transaction.add(&words("set b 1")).unwrap();
        assert_eq!(transaction.bytes(), 2 * before);
        refuse(&mut transaction);
        assert_eq!(transaction.add(&words("set c 1")), Ok(Reply::Word("QUEUED")));
        assert_eq!(transaction.bytes(), 0);
        assert!(transaction.commands().is_err());

        let mut long = Transaction::default();
        let half = [Bytes::from(vec![b'x'; COMMAND_LEN_MAX / 2])];
        assert!(long.add(&half).is_ok() && long.add(&half).is_err());
        assert_eq!((long.add(&half).is_ok(), long.bytes()), (true, 0));
    }
}
