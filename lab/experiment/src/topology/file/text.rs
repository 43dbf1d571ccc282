//! The text of a network file: its normal form, and the reason why a file is no text.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use kv_terminal::text_file::TextError;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use super::problem::EdgeListProblem;

/// Reads the start of a file once more. `None` for a pipe, whose contents are gone, and whose second opening would block.
fn read_again(path: &Path, len_max: u64) -> Option<Vec<u8>> {
    let path = Some(path).filter(|path| path.is_file())?;
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(len_max).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Normalises text to composed characters (NFC). macOS writes an `ü` as two characters, other systems as one, and users
/// see the same name.
pub(super) fn composed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || is_nfc_quick(text.chars()) == IsNormalized::Yes {
        text.into()
    } else {
        text.nfc().collect::<String>().into()
    }
}

/// Explains why a file could not be read as text.
pub(super) fn explain(path: &Path, error: TextError) -> EdgeListProblem {
    match error {
        TextError::Unreadable(error) => EdgeListProblem::Unreadable(error),
        TextError::TooLarge { max } => {
            // Special files do not report a length, and were read up to the limit.
            let len = path.metadata().map_or(0, |metadata| metadata.len());
            EdgeListProblem::TooLarge { len: len.max(max + 1) }
        }
        error => match packed_form(path) {
            Some(form) => EdgeListProblem::Packed { form },
            None => EdgeListProblem::NoText(error),
        },
    }
}

/// Detects compressed files by their first bytes.
fn packed_form(path: &Path) -> Option<&'static str> {
    match read_again(path, 4)?[..] {
        [b'P', b'K', 3, 4] => Some("a ZIP archive or a workbook"),
        [0x1f, 0x8b, ..] => Some("packed by gzip"),
        [b'B', b'Z', b'h', _] => Some("packed by bzip2"),
        _ => None,
    }
}
