//! Members that return from a partition.

use rumormill::{Channel, Config, Params};
use rumormill_tokio::NodeOptions;
use rumormill_tokio::simulation::simulate;
use tokio::time::{Instant, sleep, timeout_at};

use super::*;

const CHANNEL: Channel = Channel(1);

fn count_missed(member: &Cluster) -> u64 {
    member.call(|node, _| node.stats().rumors_missed)
}

#[test]
fn a_member_counts_what_it_has_missed_of_senders_that_came_or_went_in_its_absence() {
    for (is_new, fate) in [(false, "leaves"), (false, "dies"), (true, "leaves"), (true, "stays")] {
        simulate(0..2, async |sim| {
            let [ada, bob, mut sender] = start_joined(&sim, HOSTS).await;
            sender.broadcast(CHANNEL, b"heard").await?;
            sleep(SECOND).await;
            sim.partition(&["bob"]);
            if is_new {
                sleep(MINUTE).await;
                sender = sim.start("joe").await;
                sim.partition(&["bob"]);
                sender.join_hosts(["ada:7946"]).await?;
            }
            for _ in 0..5 {
                sender.broadcast(CHANNEL, b"missed").await?;
            }
            sleep(SECOND).await;
            match fate {
                "leaves" => sender.leave().await,
                "dies" => sim.crash("eve").await,
                _ => {}
            }
            let newcomer = sim.start("kim").await;
            sleep(MINUTE).await;
            newcomer.join_hosts(["ada:7946"]).await?;
            sim.heal();
            sim.wait_until(2 * MINUTE, || list_names(&bob) == list_names(&ada)).await;
            sim.wait_until(10 * SECOND, || count_missed(&bob) == 5).await;
            sleep(MINUTE).await;
            assert_eq!([&ada, &bob, &newcomer].map(count_missed), [0, 5, 0], "{is_new}, {fate}");
            Ok(())
        });
    }
}

#[test]
fn a_request_after_a_partition_does_not_wait_for_the_backoff_of_tcp() {
    simulate(0..4, async |sim| {
        let start = async |name| {
            let mut options = NodeOptions::quick(name, "0.0.0.0:7946").unwrap();
            let config = Config { rumor_mode: rumormill::Mode::Classic, ..Config::wan() };
            options.params = Params::try_from(config).unwrap();
            Cluster::start(options).await.unwrap()
        };
        let [ada, bob] = [start("ada").await, start("bob").await];
        bob.join_hosts(["ada:7946"]).await?;
        let mut requests = bob.serve(CHANNEL)?;
        sim.spawn("bob", async move {
            while let Some(request) = requests.next().await {
                request.reply("");
            }
        });
        let to = bob.name();
        ada.request(&to, CHANNEL, b"", SECOND).await?;
        sim.partition(&["bob"]);
        // The stream's next retransmission is due about 25 s after this request.
        ada.request(&to, CHANNEL, b"", 13 * SECOND).await.unwrap_err();
        sim.heal();
        ada.request(&to, CHANNEL, b"", 10 * SECOND).await?;
        Ok(())
    });
}

#[test]
fn a_member_that_is_cut_off_right_after_its_join_counts_only_the_later_broadcasts() {
    simulate(0..2, async |sim| {
        let [ada, sender] = start_joined(&sim, ["ada", "eve"]).await;
        sender.broadcast(CHANNEL, b"before the join").await?;
        sleep(MINUTE).await;
        let bob = sim.start("bob").await;
        bob.join_hosts(["ada:7946"]).await?;
        sim.partition(&["bob"]);
        sleep(SECOND).await;
        for _ in 0..3 {
            sender.broadcast(CHANNEL, b"missed").await?;
        }
        sender.leave().await;
        sleep(MINUTE).await;
        sim.heal();
        sleep(2 * MINUTE).await;
        assert_eq!([&ada, &bob].map(count_missed), [0, 3]);
        Ok(())
    });
}

#[test]
fn healthy_clusters_that_merge_have_missed_nothing() {
    simulate(0..2, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let [eve, joe] = start_joined(&sim, ["eve", "joe"]).await;
        sleep(SECOND).await;
        eve.broadcast(CHANNEL, b"before the merge").await?;
        sleep(MINUTE).await;
        joe.join_hosts(["ada:7946"]).await?;
        sleep(MINUTE).await;
        assert_eq!([&ada, &bob].map(count_missed), [0, 0]);
        Ok(())
    });
}

#[test]
fn a_refutation_does_not_restart_a_large_message_on_a_slow_link() {
    simulate([0, 4, 5], async |sim| {
        let [ada, bob, eve] = [sim.start("a").await, sim.start("b").await, sim.start("e").await];
        bob.join_hosts(["a:7946"]).await?;
        eve.join_hosts(["a:7946"]).await?;
        sleep(3 * SECOND).await;
        sim.set_bandwidth("b", 120_000);
        let mut requests = bob.serve(CHANNEL)?;
        let noise: Vec<_> = (0..300_000).map(|_| sim.random(256).to_le_bytes()[0]).collect();
        let (caller, to) = (ada.clone(), bob.name());
        let deadline = Instant::now() + 24 * SECOND;
        tokio::spawn(async move { caller.request(&to, CHANNEL, &noise, 100 * SECOND).await });
        sleep(8 * SECOND + Duration::from_millis(250 * sim.seed())).await;
        // Eve hears nothing, and so accuses the others.
        sim.cut("a", "e");
        sim.cut("b", "e");
        timeout_at(deadline, requests.next()).await?;
        assert!(ada.call(|node, _| node.stats().refutations) > 0);
        Ok(())
    });
}
