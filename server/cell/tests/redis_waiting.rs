//! Blocked Redis clients under one fault at a time.

use std::thread::sleep;
use std::time::Duration;

use tokio::time::Instant;

use crate::redis::{Cell, Client};

/// Waits until the given number of clients are blocked.
fn let_wait(client: &mut Client, count: usize) {
    let line = format!("blocked_clients:{count} ");
    while !client.ask("info clients", 5).contains(&line) {
        sleep(Duration::from_millis(10));
    }
}

#[test]
fn blocked_clients_are_served_in_order() {
    let cell = Cell::start("order", None);
    let mut pusher = cell.connect_when_it_serves();
    let mut waiting: Vec<Client> = (0..4).map(|_| cell.connect()).collect();
    let commands = ["blpop none q 0", "brpop q 0", "blmove q done left right 0", "bzpopmin z 0"];
    for (index, (client, command)) in waiting.iter_mut().zip(commands).enumerate() {
        // What stands before is answered at once, what stands behind it later.
        assert_eq!(client.ask(&format!("ping\n{command}\nping"), 1), "+PONG ");
        let_wait(&mut pusher, index + 1);
    }
    // Both pushes of a transaction come before anybody is served, but single ones do not.
    assert_eq!(
        pusher.ask("multi\nrpush q a\nrpush q b\nexec\nrpush q c\nlpop q", 8),
        "+OK +QUEUED +QUEUED *2 :1 :2 :1 $-1 "
    );
    assert_eq!(waiting[0].ask("", 6), "*2 $1 q $1 a +PONG ");
    assert_eq!(waiting[1].ask("", 6), "*2 $1 q $1 b +PONG ");
    assert_eq!(waiting[2].ask("", 3), "$1 c +PONG ");
    assert_eq!(pusher.ask("lrange done 0 -1\nzadd z 2 b 1 a\nzcard z", 5), "*1 $1 c :2 :1 ");
    assert_eq!(waiting[3].ask("", 8), "*3 $1 z $1 a $1 1 +PONG ");
}

#[test]
fn blocking_ends_by_timeout_unblock_or_disconnect() {
    let cell = Cell::start("ends", None);
    let (mut pusher, mut a) = (cell.connect_when_it_serves(), cell.connect());
    let began = Instant::now();
    assert_eq!(a.ask("blpop q 0.3\nbrpoplpush q p 0.01\nhello 3", 3 + 25)[..9], *"*-1 $-1 %");
    assert!(began.elapsed() >= Duration::from_millis(310));
    assert_eq!(a.ask("multi\nblpop q 0\nexec\nblpop q x", 5).matches("-ERR timeout").count(), 1);

    let id = a.ask("client id", 1);
    for (how, answer) in [("", "_ "), (" error", "-UNBLOCKED client unblocked via CLIENT UNBLOCK ")]
    {
        assert_eq!(a.ask("ping\nblpop q 0", 1), "+PONG ");
        let_wait(&mut pusher, 1);
        let unblock = format!("client unblock {}{how}", id.trim_matches([':', ' ']));
        assert_eq!(pusher.ask(&unblock, 1), ":1 ");
        assert_eq!(a.ask("", 1), answer);
        assert_eq!(pusher.ask(&unblock, 1), ":0 ");
    }

    assert_eq!(a.ask("ping\nblpop q 0", 1), "+PONG ");
    let_wait(&mut pusher, 1);
    drop(a);
    let_wait(&mut pusher, 0);
    assert_eq!(pusher.ask("rpush q job\nllen q", 2), ":1 :1 ", "nothing is taken for nobody");
}
