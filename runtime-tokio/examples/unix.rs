//! Two members that communicate over Unix sockets, as programs on one machine may do: `cargo run --example unix`
//!
//! Members address each other by IP address and port, which Unix sockets do not have. So each member makes up an
//! address, and the port number determines the names of its two socket files.

#[cfg(unix)]
mod unix {
    use std::{error::Error, io, net::SocketAddr, path::Path, path::PathBuf};

    use rumormill_tokio::rumormill::{Channel, EventKind};
    use rumormill_tokio::{Cluster, NodeOptions, Transport};
    use tokio::net::{UnixDatagram, UnixListener, UnixStream};

    /// The sockets of one member.
    struct Files {
        folder: PathBuf,
        datagrams: UnixDatagram,
        streams: UnixListener,
    }

    fn addr(port: u16) -> SocketAddr {
        ([0xfd00, 0, 0, 0, 0, 0, 0, 0], port).into()
    }

    impl Files {
        fn open(folder: &Path, port: u16) -> io::Result<Self> {
            let datagrams = UnixDatagram::bind(folder.join(format!("{port}")))?;
            let streams = UnixListener::bind(folder.join(format!("{port}.streams")))?;
            Ok(Self { folder: folder.to_owned(), datagrams, streams })
        }
    }

    impl Transport for Files {
        type Stream = UnixStream;

        async fn send(&self, to: SocketAddr, datagram: Vec<u8>) {
            // Datagrams to a stopped member are lost.
            let _ =
                self.datagrams.send_to(&datagram, self.folder.join(to.port().to_string())).await;
        }

        async fn receive(&self) -> (SocketAddr, Vec<u8>) {
            let mut datagram = vec![0; 65_536];
            loop {
                let Ok((len, from)) = self.datagrams.recv_from(&mut datagram).await else {
                    continue;
                };
                let port =
                    from.as_pathname().and_then(Path::file_name).and_then(|name| name.to_str());
                if let Some(port) = port.and_then(|port| port.parse().ok()) {
                    return (addr(port), datagram[..len].to_vec());
                }
            }
        }

        async fn connect(&self, to: SocketAddr) -> io::Result<UnixStream> {
            UnixStream::connect(self.folder.join(format!("{}.streams", to.port()))).await
        }

        async fn accept(&self) -> (SocketAddr, UnixStream) {
            loop {
                if let Ok((stream, _)) = self.streams.accept().await {
                    // The sender identifies itself in the stream's first message.
                    return (addr(0), stream);
                }
            }
        }
    }

    #[tokio::main]
    pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
        let folder = std::env::temp_dir().join(format!("rumormill-unix-{}", std::process::id()));
        std::fs::create_dir(&folder)?;
        let start = |name: &str, port| -> Result<Cluster, Box<dyn Error>> {
            let options = NodeOptions::quick(name, &addr(port).to_string())?;
            Ok(Cluster::with_transport(Files::open(&folder, port)?, options)?)
        };
        let (ada, bob) = (start("ada", 1)?, start("bob", 2)?);
        let mut events = ada.events();
        bob.join(&[ada.local_addr()]).await?;
        bob.broadcast(Channel(100), b"hello").await?;
        while let Some(event) = events.next().await {
            if let EventKind::Rumor { payload, .. } = event.kind() {
                println!("ada received: {}", payload.escape_ascii());
                break;
            }
        }
        println!("bob sees {} members", bob.members().len());
        bob.leave().await;
        std::fs::remove_dir_all(&folder)?;
        Ok(())
    }
}

#[cfg(unix)]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    unix::run()
}

#[cfg(not(unix))]
fn main() {}
