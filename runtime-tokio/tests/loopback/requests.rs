//! Requests over real sockets, from several threads.

use std::thread;

use rumormill_tokio::{Cluster, NodeOptions, Query, RequestError, blocking};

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

/// The order matters because suspects must be asked last.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_query_asks_in_order_although_a_worker_runs_its_newest_task_first() {
    let start = |name| Cluster::start(NodeOptions::quick(name, "127.0.0.1:0").unwrap());
    let (ada, bob) = (start("ada").await.unwrap(), start("bob").await.unwrap());
    ada.join(&[bob.local_addr()]).await.unwrap();
    let asking = tokio::spawn(async move {
        let mut answers = ada.query(Query::new(CHANNEL, b"", TIMEOUT).concurrency(1));
        for member in ada.members() {
            assert_eq!(answers.next().await, Some((member.name, Err(RequestError::NotServed))));
        }
    });
    asking.await.unwrap();
}
