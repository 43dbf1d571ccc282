//! Requests under bursts, overload, crashes, restarts and partitions.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use rumormill::{Channel, Delivery, EventKind, NodeName, SendError};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Bytes, Cluster, RequestError};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::{MINUTE, SECOND, choose_seeds, start_joined};

const CHANNEL: Channel = Channel(1);

type Outcome = Result<Bytes, RequestError>;

/// Answers each request with its payload. Returns the payloads that the application has taken, in their order.
fn serve_echo(cluster: &Cluster) -> Arc<Mutex<Vec<Bytes>>> {
    let (mut requests, taken) = (cluster.serve(CHANNEL).unwrap(), Arc::<Mutex<Vec<_>>>::default());
    let log = Arc::clone(&taken);
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let payload = request.payload.clone();
            log.lock().unwrap().push(payload.clone());
            request.reply(payload);
        }
    });
    taken
}

/// Starts a request with a timeout of one minute.
fn ask(from: &Cluster, to: &Cluster, payload: impl Into<Bytes>) -> JoinHandle<Outcome> {
    let (from, to, payload) = (from.clone(), to.name(), payload.into());
    tokio::spawn(async move { from.request(&to, CHANNEL, &payload, MINUTE).await })
}

#[test]
fn a_burst_arrives_in_order_and_each_caller_gets_its_own_answer() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let taken = serve_echo(&bob);
        let payloads: Vec<_> = (0..10_000).map(|number| Bytes::from(number.to_string())).collect();
        let callers: Vec<_> = payloads.iter().map(|it| ask(&ada, &bob, it.clone())).collect();
        for (caller, payload) in callers.into_iter().zip(&payloads) {
            assert_eq!(caller.await??, payload);
        }
        assert_eq!(*taken.lock().unwrap(), payloads);
        Ok(())
    });
}

#[test]
fn large_requests_and_answers_wait_for_room() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut requests = bob.serve(CHANNEL)?;
        let payload = Bytes::from(vec![7; 512 << 10]);
        let callers: Vec<_> = (0..40).map(|_| ask(&ada, &bob, payload.clone())).collect();
        // All answers are given at once, so that they exceed the queue for ada.
        let mut taken = Vec::new();
        while taken.len() < callers.len() {
            taken.push(requests.next().await.unwrap());
        }
        for request in taken {
            request.reply(&payload);
        }
        for caller in callers {
            assert!(caller.await?? == payload);
        }
        Ok(())
    });
}

#[test]
fn a_member_asks_itself_as_it_asks_others() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        for caller in [&ada, &bob] {
            assert_eq!(ask(caller, &bob, "early").await?, Err(RequestError::NotServed));
            let mut requests = bob.serve(CHANNEL)?;
            assert_eq!(bob.serve(CHANNEL).unwrap_err().channel, CHANNEL);
            let [answered, dropped, unread] = ["a", "b", "c"].map(|it| ask(caller, &bob, it));
            let request = requests.next().await.unwrap();
            assert_eq!((&request.from, &request.payload[..]), (&caller.name(), &b"a"[..]));
            request.reply("yes");
            drop(requests.next().await);
            sleep(SECOND).await;
            drop(requests);
            assert_eq!(answered.await??, "yes");
            assert_eq!(dropped.await?, Err(RequestError::Dropped));
            assert_eq!(unread.await?, Err(RequestError::NotServed));
        }
        Ok(())
    });
}

#[test]
fn requests_and_answers_that_cannot_be_sent_name_the_cause() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let unknown = ada.request(&NodeName::new("nobody")?, CHANNEL, b"", MINUTE).await;
        assert_eq!(unknown, Err(RequestError::NotSent(SendError::UnknownMember)));

        let (mut requests, huge) = (bob.serve(CHANNEL)?, Bytes::from(vec![0; 64 << 20]));
        let Err(RequestError::NotSent(SendError::TooLarge { len, max })) =
            ask(&ada, &bob, huge.clone()).await?
        else {
            panic!("the request is too large");
        };
        assert_eq!(len, huge.len());
        let largest = ask(&ada, &bob, huge.slice(..max));
        requests.next().await.unwrap().reply(&huge);
        assert_eq!(largest.await?, Err(RequestError::AnswerTooLarge));

        ada.leave().await;
        assert_eq!(ask(&ada, &bob, "").await?, Err(RequestError::NotSent(SendError::Left)));
        Ok(())
    });
}

#[test]
fn an_application_that_does_not_read_refuses_the_excess_and_skips_what_has_timed_out() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut requests = bob.serve(CHANNEL)?;
        let callers: Vec<_> = (0..4_100).map(|_| ask(&ada, &bob, "old")).collect();
        for (index, caller) in callers.into_iter().enumerate() {
            let expected =
                if index < 4_096 { RequestError::TimedOut } else { RequestError::Overloaded };
            assert_eq!(caller.await?, Err(expected), "request {index}");
        }
        sleep(SECOND).await;
        let _caller = ask(&ada, &bob, "new");
        assert_eq!(requests.next().await.unwrap().payload, "new");
        Ok(())
    });
}

#[test]
fn the_end_of_either_member_ends_the_wait_before_the_timeout() {
    simulate(0..8, async |sim| {
        let [ada, bob, _eve] = start_joined(&sim, ["ada", "bob", "eve"]).await;
        let mut requests = bob.serve(CHANNEL)?;
        let (caller, start) = (ask(&ada, &bob, "work"), Instant::now());
        let _unanswered = requests.next().await.unwrap();
        let mut expected = RequestError::MemberLost;
        match sim.seed() % 4 {
            0 => sim.crash("bob").await,
            1 => sim.partition(&["bob"]),
            2 => bob.leave().await,
            _ => {
                ada.leave().await;
                expected = RequestError::Stopped;
            }
        }
        assert_eq!(caller.await?, Err(expected));
        assert!(start.elapsed() < MINUTE / 2);
        Ok(())
    });
}

#[test]
fn an_answer_to_an_earlier_boot_is_not_taken_for_a_new_one() {
    simulate(0..5, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let mut requests = bob.serve(CHANNEL)?;
        let _old_caller = ask(&ada, &bob, "old");
        let old = requests.next().await.unwrap();
        sim.crash("ada").await;
        let ada = sim.start("ada").await;
        ada.join_hosts(["bob:7946"]).await?;
        sleep(10 * SECOND).await;
        let caller = ask(&ada, &bob, "new");
        let new = requests.next().await.unwrap();
        old.reply("to the old request");
        new.reply("to the new request");
        assert_eq!(caller.await??, "to the new request");
        Ok(())
    });
}

#[test]
fn a_member_that_gossip_has_not_announced_yet_gets_its_answer() {
    simulate(0..20, async |sim| {
        let [_ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        serve_echo(&bob);
        let eve = sim.start("eve").await;
        eve.join_hosts(["ada:7946"]).await?;
        assert_eq!(ask(&eve, &bob, "hello").await??, "hello");
        Ok(())
    });
}

#[test]
fn a_member_that_drains_answers_what_it_has_taken() {
    simulate(0..20, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        sim.set_loss("bob", 10);
        let mut requests = bob.serve(CHANNEL)?;
        let callers: Vec<_> = (0..100).map(|_| ask(&ada, &bob, "work")).collect();
        for _ in 0..50 {
            requests.next().await.unwrap().reply("done");
        }
        // The other requests arrive, and stay unread.
        sleep(5 * SECOND).await;
        requests.next().await.unwrap().reply("done");
        drop(requests);
        bob.leave().await;
        for (index, caller) in callers.into_iter().enumerate() {
            let expected =
                if index <= 50 { Ok(Bytes::from("done")) } else { Err(RequestError::NotServed) };
            assert_eq!(caller.await?, expected, "request {index}");
        }
        Ok(())
    });
}

#[test]
fn under_faults_no_request_runs_twice_and_none_runs_that_is_said_not_to() {
    simulate(choose_seeds(6, 20), async |sim| {
        let [ada, mut bob, _eve] = start_joined(&sim, ["ada", "bob", "eve"]).await;
        let (mut logs, mut callers) = (vec![serve_echo(&bob)], JoinSet::new());
        for number in 0..300 {
            let caller = ask(&ada, &bob, number.to_string());
            callers.spawn(async move { (Bytes::from(number.to_string()), caller.await.unwrap()) });
            sleep(SECOND / 1_000 * u32::try_from(sim.random(200))?).await;
            match sim.random(50) {
                0 => sim.partition(&["bob"]),
                1 => sim.set_loss("bob", 30),
                2 | 3 => sim.heal(),
                4 => {
                    sim.crash("bob").await;
                    bob = sim.start("bob").await;
                    logs.push(serve_echo(&bob));
                    let joiner = bob.clone();
                    sim.spawn("bob", async move { joiner.join_hosts(["eve:7946"]).await });
                }
                _ => {}
            }
        }
        sim.heal();
        let outcomes = callers.join_all().await;
        sleep(MINUTE).await;
        let mut taken = BTreeSet::new();
        for payload in logs.iter().flat_map(|log| log.lock().unwrap().clone()) {
            assert!(taken.insert(payload), "a request has run twice");
        }
        assert!(outcomes.iter().any(|(_, outcome)| outcome.is_err()), "the faults had no effect");
        for (payload, outcome) in outcomes {
            match outcome {
                Ok(answer) => assert!(answer == payload && taken.contains(&payload)),
                Err(error) => assert!(error.may_have_run() || !taken.contains(&payload), "{error}"),
            }
        }
        Ok(())
    });
}

#[test]
fn requests_are_no_events_but_other_messages_on_their_channel_are() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let (mut events, to) = (bob.events(), bob.name());
        serve_echo(&bob);
        ask(&ada, &bob, "hidden").await??;
        ada.call(|node, now| node.send(now, &to, Channel(0xfff3), &[0; 40], Delivery::Reliable))?;
        loop {
            if let EventKind::Message { payload, .. } = events.next().await.unwrap().fact {
                assert_eq!(payload, [0; 40][..]);
                return Ok(());
            }
        }
    });
}
