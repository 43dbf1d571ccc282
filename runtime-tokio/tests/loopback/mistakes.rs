//! Mistakes of a first program: each either works or is named with its fix.

use std::io;
use std::sync::Mutex;

use rumormill_tokio::ParticipationError;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_that_subscribes_in_its_head_loses_no_message() {
    let clusters = joined(&["ada", "bob"], &Config::quick()).await;
    let [ada, bob] = &clusters[..] else { unreachable!() };
    let receive = async {
        let mut received = 0;
        while let Some(event) = ada.events().next().await {
            received += usize::from(matches!(event.fact, EventKind::Rumor { .. }));
            if received == 100 {
                break;
            }
            sleep(Duration::from_millis(1)).await;
        }
        received
    };
    let send = async {
        for number in 0..100 {
            bob.broadcast(CHANNEL, &[number]).await.unwrap();
        }
    };
    let (received, ()) = tokio::join!(biased; timeout(TIMEOUT, receive), send);
    assert_eq!(received, Ok(100));
}

#[tokio::test]
async fn a_loop_that_watches_in_its_head_neither_spins_nor_waits_for_ever() {
    let ada = start("ada", Config::quick()).await;
    let began = tokio::time::Instant::now();
    let mut rounds = 0;
    while let Some(members) = ada.watch("role", "web").next().await {
        assert!(members.is_empty());
        rounds += 1;
        if began.elapsed() >= Duration::from_secs(1) {
            break;
        }
    }
    // Two rounds, and one more whenever a busy machine suspends the test between two of them.
    assert!(rounds < 20, "{rounds} rounds");
}

#[tokio::test]
async fn a_seed_with_another_key_or_label_is_not_called_absent() {
    let config = |key: Option<u8>, label: &str| {
        let mut config = Config { label: label.into(), ..Config::quick() };
        if let Some(key) = key {
            config.keyring.install(Key::new(&[key; 16]).unwrap()).unwrap();
        }
        config
    };
    let cases = [
        (config(Some(1), ""), config(Some(2), ""), "the same key"),
        (config(Some(1), ""), config(None, ""), "the same key"),
        (config(None, ""), config(Some(1), ""), "the same key"),
        (config(None, "a"), config(None, "b"), "the same `Config::label`"),
    ];
    for (seed, joiner, remedy) in cases {
        let (ada, bob) = (start("ada", seed).await, start("bob", joiner).await);
        let error = bob.join(&[ada.local_addr()]).await.unwrap_err().to_string();
        assert!(error.contains(remedy) && !error.contains("Start it"), "{error}");
        ada.leave().await;
        let eve = start("eve", Config::quick()).await;
        let error = eve.join(&[ada.local_addr()]).await.unwrap_err().to_string();
        assert!(error.contains("Start it, or correct the address"), "{error}");
    }
}

#[tokio::test]
async fn a_seed_without_a_port_is_refused_for_good() {
    let ada = start("ada", Config::quick()).await;
    let error = ada.join_hosts(["localhost"]).await.unwrap_err();
    assert!(!error.is_retried() && error.to_string().contains("write HOST:PORT"), "{error}");
}

/// Log of all tests of this program.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct LogWriter;

impl io::Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_join_that_finds_only_the_member_itself_succeeds_and_says_so_in_the_log() {
    tracing_subscriber::fmt().with_writer(|| LogWriter).init();
    let is_logged = |name: &str| {
        let log = String::from_utf8(LOG.lock().unwrap().clone()).unwrap();
        log.lines().any(|line| line.contains("nobody else was there") && line.contains(name))
    };
    let (hermit, visitor) =
        (start("hermit", Config::quick()).await, start("visitor", Config::quick()).await);
    assert_eq!(
        hermit.join_hosts([format!("localhost:{}", hermit.local_addr().port())]).await,
        Ok(())
    );
    assert_eq!(visitor.join(&[hermit.local_addr()]).await, Ok(()));
    assert!(is_logged("hermit") && !is_logged("visitor"));
}

#[tokio::test]
async fn refusals_of_elections_groups_maps_and_keys_have_a_type() {
    use ParticipationError::{AlreadyTakesPart, Ballot, LeftGroup, NameTooLong, NoVoters};
    fn reason<T>(result: io::Result<T>) -> ParticipationError {
        result.err().unwrap().downcast().unwrap()
    }
    let ada = start("ada", Config::quick()).await;
    let elect = |members, path| ada.elect("x", ElectionMethod::majority_of(members, path));
    assert!(matches!(reason(elect(0, "/nowhere/vote")), NoVoters));
    assert!(matches!(reason(elect(3, "/nowhere/vote")), Ballot { .. }));
    assert_eq!(elect(3, "/nowhere/vote").unwrap_err().kind(), io::ErrorKind::NotFound);
    assert!(matches!(reason(ada.map(&"x".repeat(60)).await), NameTooLong { len: 60, max: 59 }));
    drop(ada.group("x", Order::Fifo, 0).unwrap());
    assert!(matches!(reason(ada.group("x", Order::Fifo, 0)), LeftGroup));
    let _keys = ada.keys(|_| Ok(())).unwrap();
    assert!(matches!(reason(ada.keys(|_| Ok(()))), AlreadyTakesPart));
    ada.leave().await;
    assert_eq!(ada.map("x").await.unwrap_err().downcast::<MetaError>().unwrap(), MetaError::Left);
}

#[test]
fn a_member_whose_runtime_ends_before_its_first_turn_has_stopped() {
    let build = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let options = NodeOptions::quick("ada", "127.0.0.1:0").unwrap();
    let ada = build().block_on(Cluster::start(options)).unwrap();
    assert_eq!(build().block_on(ada.join(&[])), Err(JoinError::Left));
}
