//! Reads text files written by people, as editors and spreadsheets save them: with a byte-order mark or in
//! UTF-16, with any line ends. All readers of such files go through this module and get plain UTF-8.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

use rumormill_basics::owner::name_owner;
use thiserror::Error;
use zeroize::Zeroizing;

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
    /// The bytes are neither UTF-8 nor UTF-16.
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    NotUtf8 {
        /// First line that is not UTF-8, counted from 1.
        line: usize,
    },
    /// The file is UTF-16, but contains an unpaired surrogate or half a code unit.
    #[error("is UTF-16 with a broken character: save the file as UTF-8")]
    BrokenUtf16,
}

/// Reads the file at `path` as text without a byte-order mark, with `\n` at each line end.
///
/// A file larger than `len_max` bytes is refused before its contents are read.
///
/// # Errors
///
/// [`TextError`].
pub fn read(path: &Path, len_max: u64) -> Result<String, TextError> {
    decode(read_bytes(path, len_max)?)
}

/// Reads a file like [`read`], but accepts any encoding in comments, the lines that begin with one of
/// `marks`. Comments that are not UTF-8 are blanked.
///
/// # Errors
///
/// [`TextError`].
pub fn read_commented(path: &Path, len_max: u64, marks: &[u8]) -> Result<String, TextError> {
    let mut bytes = read_bytes(path, len_max)?;
    if detect_utf16(&bytes).is_none() && core::str::from_utf8(&bytes).is_err() {
        let is_comment =
            |line: &[u8]| line.trim_ascii_start().first().is_some_and(|it| marks.contains(it));
        // No encoding in use has the byte of a line end within a longer character.
        let comments = bytes.split_mut(|byte| *byte == b'\n').filter(|line| is_comment(line));
        comments
            .filter(|line| core::str::from_utf8(line).is_err())
            .for_each(|line| line.fill(b' '));
    }
    decode(bytes)
}

fn read_bytes(path: &Path, len_max: u64) -> Result<Vec<u8>, TextError> {
    let too_large = TextError::TooLarge { max: len_max };
    let path = expand_home(path);
    let file = File::open(&path).map_err(|error| name_owner(&path, error))?;
    let len = file.metadata()?.len();
    if len > len_max {
        return Err(too_large);
    }
    let mut bytes = Vec::with_capacity(usize::try_from(len).unwrap_or_default());
    // The length of pipes and devices is not known beforehand.
    file.take(len_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > len_max {
        return Err(too_large);
    }
    Ok(bytes)
}

/// Removes blanks and quotes around a value: a shell removes such quotes, but readers of environment files do
/// not.
#[must_use]
pub fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inner = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value).trim()
}

/// Replaces a leading `~` with the home folder. The shell does this for plain arguments only, not after
/// `file:` or `=`, nor in files.
#[must_use]
pub fn expand_home(path: &Path) -> PathBuf {
    let home = path.strip_prefix("~").ok().filter(|_| !path.exists());
    let home = home.and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    home.unwrap_or_else(|| path.to_owned())
}

/// Decodes bytes that were already read, with the same result as [`read`].
///
/// # Errors
///
/// [`TextError`], never [`TextError::Unreadable`].
pub fn decode(bytes: Vec<u8>) -> Result<String, TextError> {
    let Some((mark_len, unit)) = detect_utf16(&bytes) else {
        let text = String::from_utf8(bytes).map_err(|error| {
            let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            TextError::NotUtf8 { line: line_after(good) }
        })?;
        return Ok(normalize_lines(text));
    };
    // Keys are read through here, too, so the undecoded copy is wiped.
    let bytes = Zeroizing::new(bytes);
    decode_utf16(&bytes[mark_len..], unit).map(normalize_lines)
}

/// Converts two bytes to a UTF-16 code unit.
type DecodeUnit = fn([u8; 2]) -> u16;

/// Detects UTF-16 and returns the length of its byte-order mark and its byte order. `None` for other text.
const fn detect_utf16(start: &[u8]) -> Option<(usize, DecodeUnit)> {
    match start {
        [0xff, 0xfe, ..] => Some((2, u16::from_le_bytes)),
        [0xfe, 0xff, ..] => Some((2, u16::from_be_bytes)),
        // Text never has a zero as its first or second byte, except UTF-16 without a byte-order mark whose
        // first character is ASCII.
        [first, 0, ..] if *first != 0 => Some((0, u16::from_le_bytes)),
        [0, second, ..] if *second != 0 => Some((0, u16::from_be_bytes)),
        _ => None,
    }
}

/// Reader for input that is still being written, such as a pipe. Converts UTF-16 to UTF-8 and drops a
/// byte-order mark; other bytes pass unchanged.
#[derive(Debug)]
pub struct Utf8Reader<R> {
    input: R,
    /// Whether the start of the input has been checked for a byte-order mark.
    has_skipped_mark: bool,
    unit: Option<DecodeUnit>,
    /// Bytes read so far that do not make up a whole character yet.
    partial: Vec<u8>,
    /// Decoded text that has not been read by the caller yet.
    decoded: io::Cursor<String>,
}

impl<R: BufRead> Utf8Reader<R> {
    /// Reads `input`.
    pub const fn new(input: R) -> Self {
        let decoded = io::Cursor::new(String::new());
        Self { input, has_skipped_mark: false, unit: None, partial: Vec::new(), decoded }
    }

    fn skip_mark(&mut self) -> io::Result<()> {
        let start = self.input.fill_buf()?;
        let (mark_len, unit) = match detect_utf16(start) {
            Some((mark_len, unit)) => (mark_len, Some(unit)),
            None if start.starts_with("\u{feff}".as_bytes()) => (3, None),
            None => (0, None),
        };
        self.input.consume(mark_len);
        (self.has_skipped_mark, self.unit) = (true, unit);
        Ok(())
    }

    /// Decodes the next bytes of UTF-16 into `decoded`, which stays empty at the end of the input.
    fn decode(&mut self, unit: DecodeUnit) -> io::Result<()> {
        let broken = || io::Error::new(io::ErrorKind::InvalidData, TextError::BrokenUtf16);
        let mut text = String::new();
        while text.is_empty() {
            let bytes = self.input.fill_buf()?;
            let len = bytes.len();
            if len == 0 && !self.partial.is_empty() {
                return Err(broken());
            }
            if len == 0 {
                break;
            }
            self.partial.extend_from_slice(bytes);
            self.input.consume(len);
            let mut units: Vec<u16> =
                self.partial.as_chunks().0.iter().copied().map(unit).collect();
            // The second half of a surrogate pair may not have arrived yet.
            units.pop_if(|last| (0xd800..0xdc00).contains(last));
            text = String::from_utf16(&units).map_err(|_| broken())?;
            self.partial.drain(..units.len() * 2);
        }
        self.decoded = io::Cursor::new(text);
        Ok(())
    }
}

impl<R: BufRead> Read for Utf8Reader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if !self.has_skipped_mark {
            self.skip_mark()?;
        }
        let Some(unit) = self.unit else { return self.input.read(buf) };
        if self.decoded.position() == self.decoded.get_ref().len() as u64 {
            self.decode(unit)?;
        }
        self.decoded.read(buf)
    }
}

fn decode_utf16(bytes: &[u8], unit: DecodeUnit) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    // Two bytes of UTF-16 become three of UTF-8 at most. With this capacity the text is never reallocated,
    // which would leave an unwiped copy of a key behind.
    let mut text = String::with_capacity(pairs.len() * 3);
    for character in char::decode_utf16(pairs.iter().map(|&pair| unit(pair))) {
        text.push(character.map_err(|_| TextError::BrokenUtf16)?);
    }
    if rest.is_empty() { Ok(text) } else { Err(TextError::BrokenUtf16) }
}

/// Number of the line that begins after `text`, counted from 1.
fn line_after(text: &[u8]) -> usize {
    let text = String::from_utf8_lossy(text).into_owned();
    1 + normalize_lines(text).matches('\n').count()
}

fn normalize_lines(mut text: String) -> String {
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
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
    fn text_may_have_any_encoding_and_line_ends() {
        let marked = format!("\u{feff}{TEXT}");
        let saved = [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
            utf16_of(TEXT, u16::to_le_bytes),
            utf16_of(TEXT, u16::to_be_bytes),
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
    fn a_pipe_may_have_any_encoding_and_buffer_size() {
        const TEXT: &str = "Grüße 👩\u{200d}🚀\nĊ\n";
        let marked = format!("\u{feff}{TEXT}");
        let written = [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
        ];
        for bytes in written {
            for size in [3, 4, 5, 100] {
                let mut text = String::new();
                let pieces = io::BufReader::with_capacity(size, &*bytes);
                Utf8Reader::new(pieces).read_to_string(&mut text).unwrap();
                assert_eq!(text, TEXT, "{size}: {bytes:02x?}");
            }
            let half = &bytes[..bytes.len() - 1];
            let read = Utf8Reader::new(half).read_to_end(&mut Vec::new());
            assert_eq!(read.is_err(), bytes.contains(&0), "{bytes:02x?}");
        }
        let latin1 = b"K\xf6ln";
        let mut bytes = Vec::new();
        Utf8Reader::new(&latin1[..]).read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, latin1);
    }

    #[test]
    fn invalid_utf8_is_reported_with_its_line() {
        let refusal = |bytes: &[u8]| decode(bytes.to_vec()).unwrap_err().to_string();
        assert_eq!(
            refusal(b"Wien\r\nM\xfcnchen\r\n"),
            "line 2 is not UTF-8: save the file as UTF-8"
        );
        assert!(refusal(&[0xff, 0xfe, b'a', 0, b'b']).contains("UTF-16 with a broken character"));
    }

    #[test]
    fn a_comment_may_be_in_any_encoding() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("comment");
        // `节点` in GBK.
        std::fs::write(&path, b"[N]\n ; \xbd\xda\xb5\xe3\n# \xc3\xbc\na=1\n").unwrap();
        let read = read_commented(&path, 100, b";#").unwrap();
        assert_eq!(read.lines().map(str::trim).collect::<Vec<_>>(), ["[N]", "", "# ü", "a=1"]);
        std::fs::write(&path, b"# a\n\xbd=1\n").unwrap();
        let refused = read_commented(&path, 100, b"#").unwrap_err().to_string();
        assert!(refused.starts_with("line 2 is not UTF-8"), "{refused}");
    }

    #[test]
    fn a_file_beyond_the_limit_is_refused_unread() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("text");
        let file = File::create(&path).unwrap();
        file.set_len(3 << 30).unwrap();
        assert!(matches!(read(&path, 1 << 20), Err(TextError::TooLarge { max: 0x10_0000 })));
        file.set_len(3).unwrap();
        assert_eq!(read(&path, 3).unwrap(), "\0\0\0");
        assert!(matches!(read(&path, 2), Err(TextError::TooLarge { .. })));
        // A device has no length, so it is read up to the limit.
        assert!(matches!(read(Path::new("/dev/zero"), 100), Err(TextError::TooLarge { .. })));
    }
}
