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
