//! Process of a real `redis-server`, which ends with the test.

use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub(crate) struct Process {
    child: Child,
    pub(crate) addr: String,
    folder: PathBuf,
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

impl Process {
    /// Starts the program. Panics if it is not installed, so mark the test as ignored with that need.
    pub(crate) fn start(flags: &[&str]) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let folder = std::env::temp_dir().join(format!("rumormill-redis-{port}"));
        std::fs::create_dir_all(&folder).unwrap();
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--appendonly", "no", "--save", "", "--port"]);
        command.arg(port.to_string()).arg("--dir").arg(&folder).args(flags).stdout(Stdio::null());
        let child =
            command.spawn().expect("this test needs redis-server: apt-get install redis-server");
        let process = Self { child, addr: format!("127.0.0.1:{port}"), folder };
        let accepts_clients = (0..3_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            TcpStream::connect(&process.addr).is_ok()
        });
        assert!(accepts_clients, "redis-server does not accept clients");
        process
    }
}
