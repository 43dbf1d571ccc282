//! The text of a network file, in the encodings that editors and spreadsheets use.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use kv_config::text_file::{self, TextError};
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use super::FILE_LEN_MAX;
use super::problem::EdgeListProblem;

/// Reads a file whose comments begin with one of `marks`. Also returns a remark if the file is not in Unicode.
pub(super) fn read(path: &Path, marks: &[u8]) -> Result<(String, Option<String>), TextError> {
    match text_file::read_commented(path, FILE_LEN_MAX, marks) {
        Err(error @ TextError::NotUtf8 { .. }) => {
            let remark = "the file is not UTF-8, and was read as Latin-1".to_owned();
            Ok((read_latin_1(path).ok_or(error)?, Some(remark)))
        }
        text => Ok((text?, None)),
    }
}

/// Reads a file as Excel saves CSV in Western countries. `None` unless its other letters stand among those of ASCII.
///
/// A wrong code page can only misspell names, because it still keeps them apart. A file that is partly UTF-8 is refused,
/// because one name in two encodings would become two nodes.
fn read_latin_1(path: &Path) -> Option<String> {
    let bytes = read_again(path, FILE_LEN_MAX)?;
    let is_letter = |byte: &u8| !char::from(*byte).is_control() || byte.is_ascii_whitespace();
    let is_latin = bytes.iter().all(is_letter)
        && bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
        && bytes.windows(3).all(|letters| letters.iter().any(u8::is_ascii));
    let text: String = is_latin.then(|| bytes.into_iter().map(char::from).collect())?;
    text_file::decode(text.into_bytes()).ok()
}

/// Reads the start of a file once more. `None` for a pipe, whose contents are gone, and whose second opening would block.
fn read_again(path: &Path, len_max: u64) -> Option<Vec<u8>> {
    let path = Some(text_file::expand_home(path)).filter(|path| path.is_file())?;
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
