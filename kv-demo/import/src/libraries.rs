//! Copies libraries of functions: once before the keys, so that a target which refuses them is reported early, and again
//! when nobody can change them any more.
//!
//! Each library is loaded by a command of its own. A single `FUNCTION RESTORE` would exceed the time that a cell allows
//! for one script, and one bad library would keep out all others.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ImportError;
use crate::connection::{Connection, Reply, args};
use crate::target::Target;

/// Number of attempts to load a library. A load can fail because a function has moved here from a library that is not
/// replaced yet, or because a busy target exceeds its time limit.
const ATTEMPTS: usize = 3;
/// Maximum number of libraries named for each cause.
const NAMED_MAX: usize = 5;

/// Source code by the name of its library.
type Sources = BTreeMap<Bytes, Bytes>;

/// Libraries that the import has stored at the target.
#[derive(Debug)]
pub(crate) struct Libraries {
    copied: Sources,
    /// Whether libraries may stay behind.
    may_skip: bool,
}

impl Libraries {
    pub(crate) const fn new(may_skip: bool) -> Self {
        Self { copied: Sources::new(), may_skip }
    }

    /// Repeats at the target what has happened to the libraries of the source since the last call. Returns lines for
    /// the user about the libraries that stay behind.
    ///
    /// # Errors
    ///
    /// [`ImportError::Functions`] if libraries would stay behind, and may not.
    pub(crate) fn copy(
        &mut self,
        source: &mut Connection,
        target: &mut Target,
    ) -> Result<Vec<String>, ImportError> {
        let causes = match read_sources(source)? {
            Ok(sources) => self.write(sources, target)?,
            Err(fault) => {
                let cause =
                    format!("the source does not list them ({fault}); allow +function|list");
                match source.info("memory")?.number("number_of_libraries") {
                    Some(0) => Vec::new(),
                    Some(count) => vec![format!("{count} libraries, as {cause}")],
                    // Versions before 7 have neither functions nor this number.
                    None if fault.starts_with("ERR unknown command") => Vec::new(),
                    None => {
                        return Ok(vec![format!("functions are not imported, if any: {cause}")]);
                    }
                }
            }
        };
        if !causes.is_empty() && !self.may_skip {
            return Err(ImportError::Functions(causes.join("; ")));
        }
        Ok(causes.iter().map(|cause| format!("functions are not imported: {cause}")).collect())
    }

    /// Stores libraries at the target, in place of those with the same names. Returns the causes of refusals, each with
    /// the names of its libraries.
    fn write(&mut self, sources: Sources, target: &mut Target) -> Result<Vec<String>, ImportError> {
        if target.is_node() {
            let refused = sources.into_keys().map(|name| (name, "a node has none".to_owned()));
            return Ok(describe_refusals(refused));
        }
        for name in self.copied.keys().filter(|name| !sources.contains_key(*name)) {
            delete(&mut target.link, name)?;
        }
        self.copied.retain(|name, code| sources.get(name) == Some(code));
        let mut refused = BTreeMap::<Bytes, String>::new();
        for _ in 0..ATTEMPTS {
            // Two libraries that have swapped functions block each other until their old versions are gone.
            for (name, _) in refused.iter().filter(|(_, fault)| fault.ends_with("already exists")) {
                delete(&mut target.link, name)?;
            }
            refused.clear();
            for (name, code) in &sources {
                if self.copied.contains_key(name) {
                    continue;
                }
                let load = [args("FUNCTION LOAD REPLACE"), vec![code.clone()]].concat();
                if let Reply::Error(fault) = target.link.request(load)? {
                    // The error for an unknown command repeats the code.
                    let is_unknown = fault.starts_with("ERR unknown command");
                    let fault = if is_unknown { "the target has none".to_owned() } else { fault };
                    refused.insert(name.clone(), fault);
                } else {
                    self.copied.insert(name.clone(), code.clone());
                }
            }
        }
        Ok(describe_refusals(refused))
    }
}

/// Reads the libraries of a server. The inner error is the refusal of a server that lacks or forbids the command.
fn read_sources(source: &mut Connection) -> Result<Result<Sources, String>, ImportError> {
    let parse = |library: &Reply| {
        let Reply::List(parts) = library else { return None };
        let field = |name: &str| {
            let pair = parts.chunks(2).find(|pair| pair[0].text().is_some_and(|key| key == name));
            pair?.get(1)?.text().cloned()
        };
        field("library_name").zip(field("library_code"))
    };
    match source.request(args("FUNCTION LIST WITHCODE"))? {
        Reply::List(libraries) => {
            let sources = libraries.iter().map(|one| parse(one).ok_or_else(|| source.refused(one)));
            sources.collect::<Result<_, _>>().map(Ok)
        }
        Reply::Error(fault) if fault.starts_with("NOPERM") || fault.starts_with("ERR unknown") => {
            Ok(Err(fault))
        }
        other => Err(source.refused(&other)),
    }
}

/// Deletes a library, if the target has it.
fn delete(target: &mut Connection, name: &Bytes) -> Result<(), ImportError> {
    match target.request([args("FUNCTION DELETE"), vec![name.clone()]].concat())? {
        Reply::Error(fault) if fault != "ERR Library not found" => {
            Err(target.refused(&Reply::Error(fault)))
        }
        _ => Ok(()),
    }
}

/// Groups libraries by the cause of their refusal: `a, b, c, d, e and 3 others (CAUSE)`.
fn describe_refusals(refused: impl IntoIterator<Item = (Bytes, String)>) -> Vec<String> {
    let mut groups = BTreeMap::<String, Vec<String>>::new();
    for (name, cause) in refused {
        groups.entry(cause).or_default().push(name.escape_ascii().to_string());
    }
    let describe = |(cause, names): (String, Vec<String>)| {
        let (named, others) = names.split_at(names.len().min(NAMED_MAX));
        match others.len() {
            0 => format!("{} ({cause})", named.join(", ")),
            count => format!("{} and {count} others ({cause})", named.join(", ")),
        }
    };
    groups.into_iter().map(describe).collect()
}
