//! Requests over real sockets, with blocking calls.

use std::thread;

use rumormill_tokio::{NodeOptions, Query, RequestError, blocking};

use crate::{CHANNEL, TIMEOUT};

#[test]
fn threads_ask_and_serve_until_their_members_leave() {
    let [ada, bob] = ["ada", "bob"].map(|name| {
        blocking::Cluster::start(NodeOptions::quick(name, "127.0.0.1:0").unwrap()).unwrap()
    });
    let requests = bob.serve(CHANNEL).unwrap();
    let server = thread::spawn(move || {
        for request in requests {
            let answer = format!("{} says {}", request.from, request.payload.escape_ascii());
            request.reply(answer);
        }
    });
    ada.join(&[bob.local_addr()]).unwrap();
    let ask = |text: &str| ada.request(&bob.name(), CHANNEL, text.as_bytes(), TIMEOUT);
    thread::scope(|scope| {
        for number in 0..8 {
            scope.spawn(move || {
                assert_eq!(ask(&number.to_string()).unwrap(), format!("ada says {number}"));
            });
        }
    });
    let query = || Vec::from_iter(ada.query(Query::new(CHANNEL, b"all", TIMEOUT)));
    assert!(query().contains(&(bob.name(), Ok("ada says all".into()))));
    ada.leave();
    assert!(matches!(query()[..], [(_, Err(_))]));
    let error = ask("too late").unwrap_err();
    assert!(matches!(error, RequestError::NotSent(_) | RequestError::Stopped), "{error}");
    bob.leave();
    server.join().unwrap();
}
