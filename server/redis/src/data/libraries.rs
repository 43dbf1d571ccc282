//! Libraries of functions as data. Each is a hash in a database that clients cannot select, so that replication,
//! snapshots and backups treat it like any key. Only `scripts` knows what the code means.
//!
//! | field | value |
//! |---|---|
//! | `code` | the source |
//! | `digest` | the SHA-1 digest of the source |
//! | `function:` and a name in lower case | a byte of flags, the name, and perhaps a blank and a description |

use bytes::Bytes;

use super::call::Call;
use super::dataset::KeyEntry;
use super::value::Value;
use super::write::{Change, LIBRARIES, Write};
use super::{Context, Dataset, fields};

const CODE: &[u8] = b"code";
const DIGEST: &[u8] = b"digest";
const FUNCTION: &[u8] = b"function:";

/// Declaration of a function.
#[derive(Clone, Debug)]
pub(crate) struct FunctionSpec {
    /// Name, without blanks. Calls may write it in upper or lower case.
    pub(crate) name: Bytes,
    pub(crate) description: Option<Bytes>,
    /// One bit for each flag, such as `no-writes`.
    pub(crate) flags: u8,
}

impl FunctionSpec {
    fn encode(&self) -> Bytes {
        let description = self.description.iter().flat_map(|text| [b" ", &text[..]]);
        [&[self.flags], &self.name[..]]
            .into_iter()
            .chain(description)
            .collect::<Vec<_>>()
            .concat()
            .into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (&flags, rest) = bytes.split_first()?;
        let mut parts = rest.splitn(2, |&byte| byte == b' ').map(Bytes::copy_from_slice);
        Some(Self { name: parts.next()?, description: parts.next(), flags })
    }
}

fn function_field(name: &[u8]) -> Bytes {
    [FUNCTION, &name.to_ascii_lowercase()].concat().into()
}

/// Library in a dataset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Library<'a>(&'a KeyEntry);

impl<'a> Library<'a> {
    pub(crate) fn name(self) -> Bytes {
        Bytes::from(&self.0.key)
    }

    pub(crate) fn code(self) -> Bytes {
        self.field(CODE).unwrap_or_default()
    }

    pub(crate) fn digest(self) -> Bytes {
        self.field(DIGEST).unwrap_or_default()
    }

    pub(crate) fn function(self, name: &[u8]) -> Option<FunctionSpec> {
        FunctionSpec::decode(&self.field(&function_field(name))?)
    }

    pub(crate) fn functions(self) -> impl Iterator<Item = FunctionSpec> + 'a {
        let all = if let Value::Hash(hash) = &self.0.value { Some(hash.iter()) } else { None };
        let functions = all.into_iter().flatten().filter(|field| field.name.starts_with(FUNCTION));
        functions.filter_map(|field| FunctionSpec::decode(&field.value))
    }

    fn field(self, name: &[u8]) -> Option<Bytes> {
        let Value::Hash(hash) = &self.0.value else { return None };
        fields::get(hash, name).map(|field| Bytes::from(&field.value))
    }
}

impl Dataset {
    pub(crate) fn libraries(&self) -> impl ExactSizeIterator<Item = Library<'_>> {
        self.dbs[usize::from(LIBRARIES)].keys.iter().map(Library)
    }

    pub(crate) fn library(&self, name: &[u8]) -> Option<Library<'_>> {
        self.dbs[usize::from(LIBRARIES)].get(name).map(Library)
    }

    /// Stores a library under a name that is free. The dataset must be [upgraded](super::upgrade).
    pub(crate) fn put_library(
        &mut self,
        ctx: &mut Context,
        name: &Bytes,
        [code, digest]: [Bytes; 2],
        functions: &[FunctionSpec],
    ) {
        let functions = functions.iter().map(|spec| (function_field(&spec.name), spec.encode()));
        let fields = [(CODE.into(), code), (DIGEST.into(), digest)].into_iter().chain(functions);
        Call::new(self, ctx).change_in(LIBRARIES, name, Change::Fields(fields.collect()));
    }

    /// Deletes a library. Returns whether it existed.
    pub(crate) fn delete_library(&mut self, ctx: &mut Context, name: &Bytes) -> bool {
        let exists = self.library(name).is_some();
        if exists {
            Call::new(self, ctx).change_in(LIBRARIES, name, Change::Delete);
        }
        exists
    }

    pub(crate) fn delete_libraries(&mut self, ctx: &mut Context) {
        if self.libraries().len() > 0 {
            Call::new(self, ctx).write(Write::Flush { db: LIBRARIES });
        }
    }
}
