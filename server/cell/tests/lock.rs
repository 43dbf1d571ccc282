//! The light client, at three servers in one process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rumormill_lock::{Client, Standing, blocking};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::consul::cell::Cell;

/// For what happens at once on a machine that is not busy.
const SOON: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(15);

fn addresses(cell: &Cell) -> Vec<String> {
    cell.servers.iter().map(|server| server.addr().to_string()).collect()
}

#[test]
fn a_cancelled_acquire_leaks_no_lock() {
    let cell = Cell::start("given-up", None);
    let client = Client::new(addresses(&cell));
    Runtime::new().unwrap().block_on(async {
        let open = |name| client.open_session(name, TTL);
        let (first, second) = (open("first").await.unwrap(), open("second").await.unwrap());
        // The caller cancels before the request, while it is in flight, during the response, or in the queue.
        for micros in (0..20).map(|step| step * 500) {
            let _ = timeout(Duration::from_micros(micros), first.lock("job")).await;
            let held = timeout(SOON, second.lock("job")).await.expect("nobody holds it").unwrap();
            assert!(timeout(Duration::from_micros(micros), first.lock("job")).await.is_err());
            held.release().await;
        }
        let held = timeout(SOON, second.lock("job")).await.expect("nobody holds it").unwrap();
        assert!(first.try_lock("job").await.unwrap().is_none());
        drop(held);
        let next = timeout(SOON, first.lock("job")).await.expect("it was given back").unwrap();

        // A lock keeps its session alive, and takes it along.
        drop(first);
        assert!(client.is_held("job", next.token()).await.unwrap());
        drop(next);
        drop(timeout(SOON, second.lock("job")).await.expect("it was given back").unwrap());
    });
}

#[test]
fn a_holder_learns_that_its_lock_is_lost() {
    let cell = Cell::start("lost", None);
    let client = Client::new(addresses(&cell));
    Runtime::new().unwrap().block_on(async {
        let session = client.open_session("holder", TTL).await.unwrap();
        let readers = [session.lock_shared("a").await.unwrap(), session.lock("b").await.unwrap()];
        assert!(timeout(Duration::from_millis(10), readers[0].lost()).await.is_err());
        client.ask_path("DELETE", "kv/a", "").await.unwrap();
        timeout(SOON, readers[0].lost()).await.expect("its key is gone");
        assert_eq!(session.standing(), Standing::Safe, "only the lock is lost");

        client.end_session(session.id()).await.unwrap();
        timeout(SOON, readers[1].lost()).await.expect("its session has ended");
        timeout(SOON, session.lost()).await.expect("it has ended");
        assert!(session.lock("c").await.is_err());
    });
}

/// The cell takes them for one, and would let in both.
#[test]
fn tasks_that_share_a_session_take_turns() {
    let cell = Cell::start("turns", None);
    let client = Client::new(addresses(&cell));
    Runtime::new().unwrap().block_on(async {
        let session = Arc::new(client.open_session("shared", TTL).await.unwrap());
        let is_held = Arc::new(AtomicBool::new(false));
        let work = || {
            let (session, is_held) = (Arc::clone(&session), Arc::clone(&is_held));
            let client = client.clone();
            tokio::spawn(async move {
                for _ in 0..10 {
                    let lock = session.lock("job").await.unwrap();
                    assert!(!is_held.swap(true, Ordering::SeqCst), "two hold it");
                    assert!(
                        client.is_held("job", lock.token()).await.unwrap(),
                        "another gave it back"
                    );
                    is_held.store(false, Ordering::SeqCst);
                }
            })
        };
        for worker in [work(), work(), work()] {
            worker.await.unwrap();
        }
    });
}

#[test]
fn addresses_are_asked_for_again_when_none_answers() {
    let mut cell = Cell::start("finding", None);
    let all = addresses(&cell);
    let is_known = Arc::new(AtomicBool::new(false));
    let knows = Arc::clone(&is_known);
    // A member that has just begun knows nobody, and later whoever is alive.
    let find = move || if knows.load(Ordering::SeqCst) { all[1..].to_vec() } else { Vec::new() };
    let client = blocking::Client::finding(find);
    let told = std::thread::scope(|scope| {
        let asks = scope.spawn(|| client.put("k", "v"));
        is_known.store(true, Ordering::SeqCst);
        asks.join().unwrap()
    });
    told.unwrap();
    cell.kill(0);
    // What blocks holds up an async task, and does no more harm.
    let value = Runtime::new().unwrap().block_on(async { client.get("k") });
    assert_eq!(value.unwrap().as_deref(), Some("v"));
    assert!(client.put_if("k", "cas=0", b"\xff").is_ok_and(|is_new| !is_new));
    assert!(client.put_if("l", "cas=0", b"\xff").unwrap());
    assert!(client.get("l").unwrap_err().to_string().contains("utf-8"));
    let refused = client.get_path("a path").unwrap_err();
    assert!(refused.to_string().contains("cannot be asked"), "{refused}");
}
