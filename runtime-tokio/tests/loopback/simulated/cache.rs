//! The example `cache`, unchanged, under partitions and crashes.
#[path = "../../../examples/cache.rs"]
#[allow(dead_code, reason = "the test takes the place of the console")]
mod example;
use tokio::{sync::oneshot, time::Duration, time::sleep};

#[test]
fn a_healed_cache_keeps_its_latest_writes_through_a_drain() {
    rumormill_tokio::simulation::simulate(super::choose_seeds(4, 200), async |sim| {
        let start = async |host| {
            let (cluster, (stop, stopped)) = (sim.start(host).await, oneshot::channel::<()>());
            let member = cluster.clone();
            sim.spawn(host, async move { example::serve(&member, stopped).await.unwrap() });
            cluster.join_hosts(["ada:7946", "bob:7946"]).await.ok();
            (cluster, stop)
        };
        let (hosts, victim) = (["ada", "bob", "eve"], sim.random(3));
        let mut members = vec![start("ada").await, start("bob").await, start("eve").await];
        sim.partition(&[hosts[sim.random(3)]]);
        for key in 0..10 {
            sleep(Duration::from_millis(sim.random(3_000) as u64)).await;
            example::execute(&members[sim.random(3)].0, &format!("{key}=old")).await.ok();
        }
        sim.crash(hosts[victim]).await;
        members[victim] = start(hosts[victim]).await;
        sim.heal();
        let is_healed = || members.iter().all(|it| it.0.members_with("role", "cache").len() == 3);
        sim.wait_until(Duration::from_secs(120), is_healed).await;
        for key in 0..10 {
            example::execute(&members[sim.random(3)].0, &format!("{key}=new")).await?;
        }
        drop(members.remove(sim.random(3))); // Dropping the sender stands for Ctrl-C.
        sleep(Duration::from_secs(2)).await;
        for key in 0..10 {
            let value = example::execute(&members[sim.random(2)].0, &key.to_string()).await?;
            assert_eq!(value, "new", "key {key}");
        }
        Ok(())
    });
}
