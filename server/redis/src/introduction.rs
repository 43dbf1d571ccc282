//! Names of clients and libraries, `AUTH` and `HELLO`.

use bytes::Bytes;

use crate::reply::{Fault, Protocol, Reply};
use crate::words::{option, shown, whole};

/// Version of Redis that clients see.
pub const VERSION: &str = "7.2.0";
/// Maximum length of the name of a client or a library, in bytes.
const NAME_LEN_MAX: usize = 128;

/// Name and library of a client.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// Name of the client; empty: none.
    pub name: Bytes,
    /// Name of the client library.
    pub library: Bytes,
    /// Version of the library.
    pub library_version: Bytes,
}

impl Names {
    /// `CLIENT GETNAME`.
    #[must_use]
    pub fn own(&self) -> Reply {
        Reply::maybe(Some(self.name.clone()).filter(|name| !name.is_empty()))
    }

    /// `CLIENT SETNAME`.
    ///
    /// # Errors
    ///
    /// The name is too long, or contains blanks or special characters.
    pub fn rename(&mut self, name: &Bytes) -> Result<(), Fault> {
        self.name = checked("Client names", name)?;
        Ok(())
    }

    /// `CLIENT SETINFO`.
    ///
    /// # Errors
    ///
    /// The value is too long, or contains blanks or special characters, or there is no such field.
    pub fn set_info(&mut self, what: &Bytes, value: &Bytes) -> Result<(), Fault> {
        let field = match option(what).as_str() {
            "LIB-NAME" => &mut self.library,
            "LIB-VER" => &mut self.library_version,
            _ => return Err(format!("Unrecognized option '{}'", shown(what)).into()),
        };
        *field = checked(&option(what).to_ascii_lowercase(), value)?;
        Ok(())
    }
}

/// Checks a name. Blanks are not allowed, as `CLIENT LIST` separates fields by blanks.
fn checked(what: &str, name: &Bytes) -> Result<Bytes, Fault> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(format!("{what} cannot contain spaces, newlines or special characters.").into());
    }
    if name.len() > NAME_LEN_MAX {
        return Err(format!("{what} have {NAME_LEN_MAX} characters at most").into());
    }
    Ok(Bytes::copy_from_slice(name))
}

/// Reply to `HELLO`, with the role of the server and the number of the connection.
pub(crate) fn hello_reply(role: &'static str, protocol: Protocol, id: u64) -> Reply {
    let version = if protocol == Protocol::Resp3 { 3 } else { 2 };
    Reply::map(vec![
        ("server", Reply::word("redis")),
        ("version", Reply::word(VERSION)),
        ("proto", Reply::Number(version)),
        ("id", Reply::Number(id.cast_signed())),
        ("mode", Reply::word("standalone")),
        ("role", Reply::word(role)),
        ("modules", Reply::List(Vec::new())),
    ])
}

/// An option of `HELLO`.
#[derive(Clone, Copy, Debug)]
pub enum Wish<'a> {
    /// `AUTH`, with a user and a password.
    Enter(&'a Bytes, &'a Bytes),
    /// `SETNAME`, with the name.
    Name(&'a Bytes),
}

/// Parses `HELLO` and returns the requested protocol. Calls `grant` for each option in order, so options before an
/// invalid option take effect.
///
/// # Errors
///
/// The first invalid option, or the first error of `grant`.
pub fn hello(
    words: &[Bytes],
    protocol: Protocol,
    mut grant: impl FnMut(Wish<'_>) -> Result<(), Fault>,
) -> Result<Protocol, Fault> {
    let protocol = match words.get(1).map(|word| whole(word)) {
        None => protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return Err(Fault::new("NOPROTO", "unsupported protocol version")),
        Some(None) => return Err("Protocol version is not an integer or out of range".into()),
    };
    let mut rest = words.get(2..).unwrap_or_default();
    while let Some(word) = rest.first() {
        rest = match (option(word).as_str(), rest) {
            ("AUTH", [_, user, password, rest @ ..]) => {
                grant(Wish::Enter(user, password))?;
                rest
            }
            ("SETNAME", [_, name, rest @ ..]) => {
                grant(Wish::Name(name))?;
                rest
            }
            _ => return Err(format!("Syntax error in HELLO option '{}'", shown(word)).into()),
        };
    }
    Ok(protocol)
}

/// Decides about `AUTH`. `is_right` tells whether the password is correct; `None`: the server has no password.
///
/// # Errors
///
/// The user or the password is wrong.
pub fn admit(user: Option<&Bytes>, is_right: Option<bool>) -> Result<(), Fault> {
    let is_user = user.is_none_or(|user| user == "default");
    match is_right {
        None if user.is_none() => Err("AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?".into()),
        // Libraries send AUTH whenever a user is configured, so a server without a password accepts any password for
        // the default user.
        None | Some(true) if is_user => Ok(()),
        _ => Err(Fault::new("WRONGPASS", "invalid username-password pair or user is disabled.")),
    }
}

/// Refuses the `HELLO` of a client that has yet to give the password.
pub(crate) fn require_authenticated(is_authenticated: bool) -> Result<(), Fault> {
    if !is_authenticated {
        return Err(Fault::new(
            "NOAUTH",
            "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    Ok(())
}
