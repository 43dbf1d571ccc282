//! An address that has disappeared from the seeds' host name is not dialled again.

use std::time::Duration;

use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::time::sleep;

/// The second host name never resolves, which must not keep the addresses of the first.
#[test]
fn a_stranger_at_the_address_of_a_former_seed_is_not_merged() {
    let hosts = ["seeds:7946", "missing:7946"];
    for joins_again in [false, true] {
        simulate([1], async |sim| {
            let ada = sim.start("ada").await;
            let bob = sim.start("bob").await;
            sim.set_dns("seeds", &["ada", "bob"]);
            ada.join_hosts(hosts).await?;
            let addr = bob.local_addr().to_string();
            bob.leave().await;
            sim.crash("bob").await;
            sim.set_dns("seeds", &["ada"]);
            if joins_again {
                ada.join_hosts(hosts).await?;
            }
            sleep(Duration::from_secs(35)).await;
            let stranger = Cluster::start(NodeOptions::quick("stranger", addr.as_str())?).await?;
            sleep(Duration::from_secs(90)).await;
            assert_eq!((ada.members().len(), stranger.members().len()), (1, 1));
            Ok(())
        });
    }
}

/// The earlier name then lists a stranger, or has been deleted.
#[test]
fn an_address_that_leaves_the_name_of_an_earlier_call_is_forgotten() {
    for (later, records) in [("ada:7946", &["eve"][..]), ("ada:7946", &[]), ("", &["eve"])] {
        simulate([1], async |sim| {
            let (ada, bob, _eve) =
                (sim.start("ada").await, sim.start("bob").await, sim.start("eve").await);
            sim.set_dns("seeds", &["bob"]);
            ada.join_hosts(["seeds:7946"]).await?;
            ada.join_hosts(later.split_terminator(',')).await?;
            let addr = bob.local_addr().to_string();
            bob.leave().await;
            sim.crash("bob").await;
            sim.set_dns("seeds", records);
            sleep(Duration::from_secs(35)).await;
            let stranger = Cluster::start(NodeOptions::quick("stranger", addr.as_str())?).await?;
            sleep(Duration::from_secs(90)).await;
            assert_eq!((ada.members().len(), stranger.members().len()), (1, 1));
            Ok(())
        });
    }
}

#[test]
fn a_seed_of_an_earlier_call_is_retried_while_its_name_lists_it() {
    simulate([1], async |sim| {
        let (ada, _bob, _eve) =
            (sim.start("ada").await, sim.start("bob").await, sim.start("eve").await);
        sim.partition(&["bob"]);
        assert!(ada.join_hosts(["bob:7946"]).await.is_err());
        ada.join_hosts(["eve:7946"]).await?;
        sleep(Duration::from_secs(90)).await;
        sim.heal();
        sim.wait_until(Duration::from_secs(60), || ada.members().len() == 3).await;
        Ok(())
    });
}
