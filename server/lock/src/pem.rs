//! Repairs of PEM files and token files as editors, templates and forms leave them.

/// Restores the lines of PEM that was copied from YAML, JSON or a form: indented, in one line, or with `\n` spelt out.
#[must_use]
pub fn restore_lines(text: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(text).replace("\\r", "").replace("\\n", "");
    let restore = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("\n-----{part}-----\n"),
        false => part.split_whitespace().collect(),
    };
    text.split("-----").map(restore).collect::<String>().into()
}

/// Converts text saved by an editor as UTF-16 or with a byte order mark to ASCII, as PEM requires.
#[must_use]
pub fn to_ascii(bytes: Vec<u8>) -> Vec<u8> {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xef, 0xbb, 0xbf, ..] => return bytes[3..].to_vec(),
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return bytes,
    };
    let units = bytes[2..].chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    units.map(|unit| u8::try_from(unit).unwrap_or(b'?')).collect()
}
