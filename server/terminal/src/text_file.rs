//! Reads text files written by people, as editors and spreadsheets save them: in UTF-8, or in UTF-16 with a
//! byte-order mark, and with any line ends. All readers of such files go through this module and get plain UTF-8.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;
use kv_basics::owner::name_owner;
use thiserror::Error;
use zeroize::Zeroizing;

/// Number of bytes that must look like text before the rest of an input is read.
const START_LEN: u64 = 1 << 20;

/// Reason why a file cannot be read as text. The message names the fix; the caller adds the file's name.
#[derive(Debug, Error)]
pub enum TextError {
    /// The file cannot be opened or read.
    #[error("cannot be read ({0})")]
    Unreadable(#[from] io::Error),
    /// The file is larger than the caller's limit.
    #[error("is larger than the limit of {max} bytes: name another file")]
    TooLarge {
        /// Largest size that is read, in bytes.
        max: u64,
    },
    /// The bytes are neither UTF-8 nor UTF-16 with a byte-order mark.
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    NotUtf8 {
        /// First line that is not UTF-8, counted from 1.
        line: usize,
    },
}

/// Reads the file at `path` as text without a byte-order mark, with `\n` at each line end.
///
/// A file larger than `len_max` bytes is refused before its contents are read.
pub fn read(path: &Path, len_max: u64) -> Result<String, TextError> {
    let file = File::open(path).map_err(|error| name_owner(path, error))?;
    let len = file.metadata()?.len();
    if len > len_max {
        return Err(TextError::TooLarge { max: len_max });
    }
    read_into(Vec::with_capacity(usize::try_from(len).unwrap_or_default()), file, len_max)
}

/// Reads standard input as [`read`] reads a file.
pub fn read_standard_input(len_max: u64) -> Result<String, TextError> {
    read_into(Vec::new(), io::stdin(), len_max)
}

fn read_into(mut bytes: Vec<u8>, input: impl Read, len_max: u64) -> Result<String, TextError> {
    // The length of pipes and devices is not known beforehand.
    let mut input = input.take(len_max + 1);
    // A device such as `/dev/zero` would fill the memory up to the limit, although its start shows that it has no text.
    if input.by_ref().take(START_LEN).read_to_end(&mut bytes)? as u64 == START_LEN {
        if !is_utf16(&bytes)
            && let Some(zero) = bytes.iter().position(|&byte| byte == 0)
        {
            return Err(TextError::NotUtf8 { line: line_after(&bytes[..zero]) });
        }
        input.read_to_end(&mut bytes)?;
    }
    if bytes.len() as u64 > len_max {
        return Err(TextError::TooLarge { max: len_max });
    }
    decode(bytes)
}

const fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xfe, 0xff, ..] | [0xff, 0xfe, ..])
}

/// Removes blanks and quotes around a value: a shell removes such quotes, but readers of environment files do
/// not.
#[must_use]
pub fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inner = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value).trim()
}

/// Decodes bytes that were already read, with the same result as [`read`].
pub fn decode(bytes: Vec<u8>) -> Result<String, TextError> {
    // Keys are read through here, too, so every copy but the result is wiped. Two bytes of UTF-16 become at most three of
    // UTF-8, so the text is never reallocated, which would leave a copy behind.
    let (bytes, mut buffer) = (Zeroizing::new(bytes), Zeroizing::new([0; 8192]));
    let mut decoded = Vec::with_capacity(bytes.len() + bytes.len() / 2 + 8);
    decoder().build_with_buffer(&bytes[..], &mut buffer[..])?.read_to_end(&mut decoded)?;
    let text = String::from_utf8(decoded).map_err(|error| {
        let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        TextError::NotUtf8 { line: line_after(good) }
    })?;
    // Two kinds of damage pass as UTF-8. UTF-16 without a mark has zeros, and the decoder replaces a broken character
    // of UTF-16.
    let was_utf16 = is_utf16(&bytes);
    match text.find(|it| it == '\0' || was_utf16 && it == char::REPLACEMENT_CHARACTER) {
        Some(damage) => Err(TextError::NotUtf8 { line: line_after(&text.as_bytes()[..damage]) }),
        None => Ok(normalize_lines(text)),
    }
}

/// Decodes input that is large or still being written, such as a pipe. The result has no byte-order mark, and UTF-16 has
/// become UTF-8. All other bytes pass unchanged. The call waits for the first byte.
pub fn decode_stream<'a>(mut input: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    // The decoder waits for three bytes, and would hold back a short first line that somebody has typed.
    Ok(match input.fill_buf()? {
        [0xef | 0xfe | 0xff, ..] => Box::new(io::BufReader::new(decoder().build(input))),
        _ => Box::new(input),
    })
}

fn decoder() -> DecodeReaderBytesBuilder {
    let mut decoder = DecodeReaderBytesBuilder::new();
    // Invalid UTF-8 must reach the caller, who can name the line.
    decoder.utf8_passthru(true).strip_bom(true);
    decoder
}

/// Number of the line that begins after `text`, counted from 1.
fn line_after(text: &[u8]) -> usize {
    let text = String::from_utf8_lossy(text).into_owned();
    1 + normalize_lines(text).matches('\n').count()
}

fn normalize_lines(text: String) -> String {
    if !text.contains('\r') {
        return text;
    }
    let text = Zeroizing::new(text);
    let mut plain = String::with_capacity(text.len());
    let mut parts = text.split('\r');
    plain.push_str(parts.next().unwrap_or_default());
    for part in parts {
        plain.push('\n');
        plain.push_str(part.strip_prefix('\n').unwrap_or(part));
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "München Wien\nWien 図\n";

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_may_have_a_byte_order_mark_and_any_line_ends() {
        let marked = format!("\u{feff}{TEXT}");
        let saved = [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
            TEXT.replace('\n', "\r\n").into_bytes(),
            TEXT.replace('\n', "\r").into_bytes(),
            utf16_of(&marked.replace('\n', "\r\n"), u16::to_le_bytes),
        ];
        for bytes in saved {
            assert_eq!(decode(bytes.clone()).unwrap(), TEXT, "{bytes:02x?}");
        }
        assert_eq!(decode(Vec::new()).unwrap(), "");
    }

    #[test]
    fn a_pipe_may_have_a_byte_order_mark_and_any_buffer_size() {
        const TEXT: &str = "Grüße 👩\u{200d}🚀\nĊ\n";
        let marked = format!("\u{feff}{TEXT}");
        let written = [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
        ];
        for bytes in written {
            for size in [1, 3, 4, 5, 100] {
                let mut text = String::new();
                let pieces = io::BufReader::with_capacity(size, &*bytes);
                decode_stream(pieces).unwrap().read_to_string(&mut text).unwrap();
                assert_eq!(text, TEXT, "{size}: {bytes:02x?}");
            }
        }
        let latin1 = b"K\xf6ln";
        let mut bytes = Vec::new();
        decode_stream(&latin1[..]).unwrap().read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, latin1);
    }

    #[test]
    fn a_short_first_line_does_not_wait_for_more_input() {
        let (reader, mut writer) = io::pipe().unwrap();
        io::Write::write_all(&mut writer, b"a\n").unwrap();
        let mut lines = decode_stream(io::BufReader::new(reader)).unwrap().lines();
        assert_eq!(lines.next().unwrap().unwrap(), "a");
    }

    #[test]
    fn other_encodings_are_refused_with_their_line() {
        for (bytes, line) in [
            (&b"Wien\r\nM\xfcnchen\r\n"[..], 2),
            (b"\xef\xbb\xbfWien\nM\xfcnchen", 2),
            // A comment in GBK.
            (b"[N]\n\n; \xbd\xda\xb5\xe3\n", 3),
            (b"\xff\xfea\0\n\0b", 2),
            (&utf16_of("Wien", u16::to_le_bytes), 1),
        ] {
            let refusal = decode(bytes.to_vec()).unwrap_err().to_string();
            assert_eq!(refusal, format!("line {line} is not UTF-8: save the file as UTF-8"));
        }
    }

    #[test]
    fn a_file_beyond_the_limit_is_refused_unread() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("text");
        let file = File::create(&path).unwrap();
        file.set_len(3 << 30).unwrap();
        assert!(matches!(read(&path, 1 << 20), Err(TextError::TooLarge { max: 0x10_0000 })));
        std::fs::write(&path, "abc").unwrap();
        assert_eq!(read(&path, 3).unwrap(), "abc");
        assert!(matches!(read(&path, 2), Err(TextError::TooLarge { .. })));
        // A device has no length, so it is read up to the limit.
        assert!(matches!(read(Path::new("/dev/zero"), 100), Err(TextError::TooLarge { .. })));
    }
}
