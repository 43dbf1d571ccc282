//! Wire format of key rotation: the coordinator sends a command for each step, and every member answers it.

use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill::{Key, Keyring, KeyringError};
use rumormill_group::Peer;

/// Version of the message format. Messages of other versions are refused.
const VERSION: u8 = 1;
/// Maximum length of the reason for a refusal, in characters.
const REASON_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RotationStep {
    Install,
    Use,
    Remove,
}

#[derive(Clone, Debug)]
pub(super) struct KeyCommand {
    pub(super) from: Peer,
    /// Identifier that the answer echoes, so that the coordinator can match answers to commands.
    pub(super) command_id: u64,
    pub(super) step: RotationStep,
    pub(super) key: Key,
}

#[derive(Debug)]
pub(super) enum Message {
    Command(KeyCommand),
    /// Answer to a command: the sender, the command's id, and either success or the reason for the refusal.
    Answer(Peer, u64, Result<(), String>),
}

impl KeyCommand {
    /// Returns the keys that a member has after executing this command.
    pub(super) fn applied(&self, ring: &Keyring) -> Result<Keyring, KeyringError> {
        let mut ring = ring.clone();
        ring.install(self.key.clone())?;
        if self.step != RotationStep::Install {
            ring.use_key(&self.key)?;
        }
        if self.step == RotationStep::Remove {
            let old: Vec<Key> = ring.keys().skip(1).cloned().collect();
            old.iter().try_for_each(|key| ring.remove(key).map(drop))?;
        }
        Ok(ring)
    }
}

impl Message {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let mut begin = |kind, from: &Peer| {
            out.push(kind);
            from.put(&mut out);
        };
        match self {
            Self::Command(command) => {
                begin(command.step as u8, &command.from);
                out.put_u64(command.command_id);
                out.put_bytes(command.key.as_bytes());
            }
            Self::Answer(from, command_id, outcome) => {
                begin(3, from);
                out.put_u64(*command_id);
                out.put_bool(outcome.is_ok());
                let reason = outcome.as_ref().err().map_or("", String::as_str);
                out.put_bytes(reason.chars().take(REASON_MAX).collect::<String>().as_bytes());
            }
        }
        out
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("version")? != VERSION {
            return Err(Malformed("version"));
        }
        let kind = reader.u8("kind")?;
        let from = Peer::read(&mut reader)?;
        let step = match kind {
            0 => RotationStep::Install,
            1 => RotationStep::Use,
            2 => RotationStep::Remove,
            3 => {
                let (command_id, is_done) = (reader.u64("command_id")?, reader.bool("outcome")?);
                // Escape control characters, because this text comes from another member and may be printed to a
                // terminal.
                let reason = reader.text(REASON_MAX * 4, "reason")?.escape_debug().to_string();
                let outcome = if is_done { Ok(()) } else { Err(reason) };
                return Ok(Self::Answer(from, command_id, outcome));
            }
            _ => return Err(Malformed("kind")),
        };
        let command_id = reader.u64("command_id")?;
        let key = Key::new(reader.bytes(32, "key")?).map_err(|_| Malformed("key"))?;
        Ok(Self::Command(KeyCommand { from, command_id, step, key }))
    }
}
