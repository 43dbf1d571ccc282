//! Files with tokens and certificates, which editors on Windows save with a byte-order mark or in UTF-16.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;

/// Maximum length of a file in bytes. A bundle of all public authorities has less than a tenth of that.
const LEN_MAX: u64 = 16 << 20;

/// Reads a file. A file with a byte-order mark becomes UTF-8 without the mark, and any other file stays as it is.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    if DecodeReaderBytes::new(File::open(path)?).take(LEN_MAX + 1).read_to_end(&mut text)? as u64
        > LEN_MAX
    {
        let why = format!("it is larger than the limit of {LEN_MAX} bytes: name another file");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(text)
}
