//! Trace file of a simulated node.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::PathBuf;

/// File that is open only during a write: a simulation has more nodes than a process may have open files, and their
/// traces may not fit into memory.
#[derive(Debug)]
pub struct TraceFile(PathBuf);

impl TraceFile {
    /// Creates an empty file, replacing an existing one.
    ///
    /// # Errors
    ///
    /// Errors of the operating system.
    pub fn create(path: PathBuf) -> io::Result<Self> {
        File::create(&path)?;
        Ok(Self(path))
    }
}

impl Write for TraceFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        OpenOptions::new().append(true).open(&self.0)?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_appended_and_a_new_file_is_empty() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("trace");
        for text in ["once", "again"] {
            let mut file = TraceFile::create(path.clone()).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.write_all(b", and more").unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{text}, and more"));
        }
    }
}
