//! Groups whose members have tags that leave no room for the node's boot epoch.

use rumormill::{Channel, Member};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::{Event, Multicast, Order, Settings, total::Way};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Group, GroupEvent};
use tokio::time::{sleep, timeout};

use super::*;

fn set_long_tags(member: &Cluster) {
    member.set_tags([("notes", "n".repeat(470))]).unwrap();
}

async fn expect_message(group: &Group, expected: &str) {
    loop {
        if let Some(GroupEvent::Message { message, .. }) =
            timeout(MINUTE, group.next()).await.unwrap()
        {
            return assert_eq!(message, expected);
        }
    }
}

#[test]
fn a_group_delivers_the_messages_of_each_boot_of_a_member() {
    simulate(0..2, async |sim| {
        let ada = sim.start("ada").await;
        let at_ada = ada.group("log", Order::Fifo, 2)?;
        for boot in ["first", "second", "tags after the group"] {
            let bob = sim.start("bob").await;
            if boot != "tags after the group" {
                set_long_tags(&bob);
            }
            let at_bob = bob.group("log", Order::Fifo, 2)?;
            set_long_tags(&bob);
            bob.join_hosts(["ada:7946"]).await?;
            sleep(5 * SECOND).await;
            at_bob.send(boot).await?;
            expect_message(&at_ada, boot).await;
            at_bob.flush(5 * SECOND).await?;
            sim.crash("bob").await;
        }
        Ok(())
    });
}

#[test]
fn a_member_shares_a_total_order_with_one_that_reads_no_epochs_from_tags() {
    const TAG: &str = "in:g/log";
    simulate(0..2, async |sim| {
        // Release 0.1.6 runs a group in this way.
        let old = sim.start("old").await;
        let mut events = old.events();
        let settings = Settings { order: Order::Total(Way::Sequencer), expect: 2, seed: [1; 32] };
        let mut driver = old.call(|node, now| {
            node.set_tags(now, [(TAG, "")]).unwrap();
            let belongs = Box::new(|member: &Member<'_>| member.tag(TAG).is_some());
            MachineDriver::new(node, Channel(0xfff0), TAG, belongs, |own| {
                Multicast::new(now, own, &settings)
            })
        });
        let new = sim.start("new").await;
        set_long_tags(&new);
        let group = new.group("log", settings.order, 2)?;
        group.send("before the join").await?;
        sleep(SECOND).await;
        new.join_hosts(["old:7946"]).await?;
        group.send("after the join").await?;

        let mut messages = Vec::new();
        for _ in 0..1_000 {
            if let Ok(Some(event)) = timeout(SECOND / 50, events.next()).await {
                driver.on_event(old.now(), &event);
            }
            while let Some(event) = old.call(|node, now| driver.poll(node, now)) {
                if let Event::Message { message, .. } = event {
                    messages.push(message);
                }
            }
        }
        assert_eq!(messages, ["before the join", "after the join"]);
        Ok(group.flush(SECOND).await?)
    });
}
