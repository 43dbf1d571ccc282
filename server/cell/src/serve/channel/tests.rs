use rumormill::Keyring;
use rumormill_tokio::NodeOptions;
use tokio::net::TcpListener;

use super::*;

/// Returns a key whose length is 16, 24 or 32 bytes, depending on `number`.
fn key(number: u8) -> Key {
    Key::new(&vec![number; 16 + 8 * usize::from(number % 3)]).unwrap()
}

fn set_keys(cluster: &Cluster, numbers: &[u8]) {
    let mut ring = Keyring::new();
    for &number in numbers {
        ring.install(key(number)).unwrap();
    }
    cluster.call(|node, _| *node.keyring_mut() = ring);
}

async fn start_member(keys: &[u8]) -> Cluster {
    let options = NodeOptions::quick("server", "127.0.0.1:0").unwrap();
    let cluster = Cluster::start(options).await.unwrap();
    set_keys(&cluster, keys);
    cluster
}

/// Returns the dialer's socket and the listener's socket.
async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (near, listener.accept().await.unwrap().0)
}

/// Returns the results of the dialer's and the listener's handshake.
async fn shake_hands(
    dialer: &[u8],
    listener: &[u8],
    listener_purpose: Purpose,
) -> (io::Result<Channel>, io::Result<Channel>) {
    let (near, far) = sockets().await;
    let dialer = start_member(dialer).await;
    let acceptor = Acceptor::new(start_member(listener).await, listener_purpose);
    tokio::join!(Channel::dial(near, &dialer, Purpose::Cell), acceptor.accept(far))
}

async fn connect(dialer: &[u8], listener: &[u8]) -> (Channel, Channel) {
    let (near, far) = shake_hands(dialer, listener, Purpose::Cell).await;
    (near.unwrap(), far.unwrap())
}

/// Sends one message, and checks that it arrives whole.
async fn transfer(from: &Channel, to: &Channel, message: &[u8]) {
    let send = async {
        from.send(message, true).await.unwrap();
        from.flush().await.unwrap();
    };
    let receive = async {
        let mut received = Vec::new();
        loop {
            let frame = to.receive().await.unwrap().unwrap();
            received.extend(frame.bytes);
            if frame.is_last {
                return received;
            }
        }
    };
    assert!(tokio::join!(send, receive).1 == message, "{} bytes have changed", message.len());
}

fn seal(channel: &Channel, text: &[u8]) -> Vec<u8> {
    channel.protection().seal(text, true).unwrap().split_off(4)
}

fn opens(channel: &Channel, body: &[u8]) -> bool {
    channel.protection().open(body.to_vec(), true).is_ok()
}

#[tokio::test]
async fn messages_of_any_length_arrive_with_keys_of_any_length_and_without_keys() {
    for keys in [&[][..], &[0], &[1], &[2]] {
        let (near, far) = connect(keys, keys).await;
        assert_eq!(near.encryption(), keys.first().map(|_| noise::PROTOCOL));
        for len in [1, noise::TEXT_MAX, noise::TEXT_MAX + 1, 65_536, (2 << 20) + 1] {
            let message: Vec<u8> = (0..=250).cycle().take(len).collect();
            transfer(&near, &far, &message).await;
            transfer(&far, &near, &message).await;
        }
    }
}

#[tokio::test]
async fn servers_with_different_primary_keys_connect() {
    let (near, far) = connect(&[2, 1], &[1, 3, 2]).await;
    transfer(&near, &far, b"hello").await;
    assert!(near.is_peer_trusted() && far.is_peer_trusted());
}

#[tokio::test]
async fn another_key_no_key_or_another_purpose_fails_at_both_ends() {
    for (keys, purpose) in [(&[2][..], Purpose::Cell), (&[], Purpose::Cell), (&[1], Purpose::Wan)] {
        let (near, far) = shake_hands(&[1], keys, purpose).await;
        assert!(near.unwrap_err().to_string().contains("--encrypt-key-file"));
        assert_eq!(far.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    }
}

#[tokio::test]
async fn frames_open_once_in_order_and_only_at_their_receiver() {
    let (near, far) = connect(&[1], &[1]).await;
    let (_, other) = connect(&[1], &[1]).await;
    let (first, second) = (seal(&near, b"first"), seal(&near, b"second"));
    assert!(!first.windows(5).any(|window| window == b"first"));
    assert!(!opens(&other, &first), "another connection");
    assert!(!opens(&near, &first), "the other direction");
    assert!(!opens(&far, &second), "the first frame is missing");
    assert!(!opens(&far, &first[..3]), "a truncated frame");
    assert!(opens(&far, &first));
    assert!(!opens(&far, &first), "a replay");
}

#[tokio::test]
async fn both_ends_rekey_at_the_same_frame() {
    let (near, far) = connect(&[1], &[1]).await;
    assert!((0..noise::REKEY_AFTER + 2).all(|_| opens(&far, &seal(&near, b"frame"))));
}

#[tokio::test]
async fn a_replayed_handshake_is_refused() {
    let acceptor = Acceptor::new(start_member(&[1]).await, Purpose::Cell);
    let (mut near, mut far) = sockets().await;
    let (initiator, first) = noise::Initiator::start(Purpose::Cell.prologue(), key(1)).unwrap();
    let mut recorded = [&NOISE_GREETING[..], &first].concat();
    near.write_all(&first).await.unwrap();
    // The listener is not polled after its answer, so the dialer's confirmation stays in the socket.
    let keys = [key(1)];
    tokio::select! {
        biased;
        session = initiator.finish(&mut near) => drop(session.unwrap()),
        _ = noise::respond(&mut far, Purpose::Cell.prologue(), &keys) => unreachable!(),
    }
    drop(near);
    far.read_to_end(&mut recorded).await.unwrap();
    assert!(recorded.len() > NOISE_GREETING.len() + noise::HANDSHAKE_LEN);

    let (mut near, far) = sockets().await;
    near.write_all(&recorded).await.unwrap();
    let error = acceptor.accept(far).await.unwrap_err();
    assert_eq!(error.to_string(), "decrypt error");
}

#[tokio::test]
async fn an_open_connection_follows_a_rotation_in_both_directions() {
    let (near, far) = connect(&[1], &[1]).await;
    set_keys(&near.cluster, &[2]);
    set_keys(&far.cluster, &[2]);
    for (from, to) in [(&near, &far), (&far, &near)] {
        assert!(!to.is_peer_trusted(), "the peer has proven only the removed key");
        from.prove_primary_key().await.unwrap();
        transfer(from, to, b"after the proof").await;
        assert!(to.is_peer_trusted());
    }
}

#[tokio::test]
async fn a_peer_with_only_a_removed_key_is_cut_off_and_a_silent_one_times_out() {
    let (near, far) = connect(&[1], &[1]).await;
    set_keys(&far.cluster, &[2]);
    transfer(&near, &far, b"this frame may have been under way").await;
    let (_silent, socket) = sockets().await;
    let acceptor = Acceptor::new(far.cluster.clone(), Purpose::Cell);
    let ends = async { tokio::join!(far.supervise(), acceptor.accept(socket)) };
    let (cut_off, silent) = timeout(Duration::from_secs(120), ends).await.unwrap();
    assert!(cut_off.to_string().contains("no longer accepted"));
    assert_eq!(silent.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_plain_connection_is_not_trusted_once_the_server_has_a_key() {
    let (_near, far) = connect(&[], &[]).await;
    assert!(far.is_peer_trusted());
    set_keys(&far.cluster, &[1]);
    assert!(!far.is_peer_trusted());
}

#[tokio::test]
async fn a_peer_without_noise_is_refused_in_both_directions() {
    let member = start_member(&[1]).await;
    for purpose in [Purpose::Cell, Purpose::Wan] {
        let (near, mut foreign_listener) = sockets().await;
        foreign_listener.write_all(&[7; 16]).await.unwrap();
        let dialled = Channel::dial(near, &member, purpose).await;

        let (mut foreign_dialer, far) = sockets().await;
        foreign_dialer.write_all(&[7; 16]).await.unwrap();
        let accepted = Acceptor::new(member.clone(), purpose).accept(far).await;

        for error in [dialled.unwrap_err(), accepted.unwrap_err()] {
            assert!(error.to_string().contains("does not speak Noise"), "{error}");
        }
    }
}

#[tokio::test]
async fn a_dialer_without_keys_is_refused() {
    let (_, far) = shake_hands(&[], &[1], Purpose::Cell).await;
    assert!(far.unwrap_err().to_string().contains("--encrypt-key-file"));
}
