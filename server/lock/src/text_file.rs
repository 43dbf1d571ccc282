//! Files with tokens and certificates, which editors on Windows save with a byte-order mark or in UTF-16.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;

/// Reads a file. A file with a byte-order mark becomes UTF-8 without the mark, and any other file stays as it is.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    DecodeReaderBytes::new(File::open(path)?).read_to_end(&mut text)?;
    Ok(text)
}
