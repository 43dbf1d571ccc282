//! Members that return from a partition.

use rumormill::{Channel, Config, Params};
use rumormill_tokio::NodeOptions;
use rumormill_tokio::simulation::simulate;
use tokio::time::sleep;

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
            options.params = Params::try_from(Config::wan()).unwrap();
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
