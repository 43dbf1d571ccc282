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

#[test]
fn tags_may_take_the_room_of_the_epoch_at_any_time() {
    // These tags and an empty tag of the group take all 512 bytes.
    let fill_tags = |member: &Cluster| member.set_tags([("notes", "n".repeat(491))]).unwrap();
    for (order, is_late) in [
        (Order::Fifo, true),
        (Order::Total(Way::Sequencer), true),
        (Order::Total(Way::Sequencer), false),
    ] {
        simulate(0..2, async |sim| {
            let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
            if sim.seed() % 2 == 0 {
                set_long_tags(&ada);
            }
            if is_late {
                set_long_tags(&bob);
            } else {
                fill_tags(&bob);
            }
            let groups = [ada.group("log", order, 2)?, bob.group("log", order, 2)?];
            for (sender, message) in [(1, "first"), (1, "second"), (0, "third")] {
                sleep(5 * SECOND).await;
                groups[sender].send(message).await?;
                for group in &groups {
                    expect_message(group, message).await;
                }
                groups[sender].flush(5 * SECOND).await?;
                fill_tags(&bob);
            }
            assert_eq!(bob.call(|node, _| node.local().meta.len()), 512);
            Ok(())
        });
    }
}

#[test]
fn a_running_group_repeats_nothing_when_a_newcomer_without_an_epoch_makes_it_fall_back() {
    for order in [Order::Fifo, Order::Causal, Order::Total(Way::Sequencer)] {
        simulate(0..2, async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            members[..2].iter().for_each(set_long_tags);
            let groups = members.each_ref().map(|it| it.group("log", order, 3).unwrap());
            sleep(5 * SECOND).await;
            groups[0].send("before").await?;
            sleep(SECOND).await;
            let joe = sim.start("joe").await;
            joe.set_tags([("notes", "n".repeat(491))])?;
            let _at_joe = joe.group("log", order, 3)?;
            joe.join_hosts(["ada:7946"]).await?;
            sleep(10 * SECOND).await;
            groups[0].send("after").await?;
            for group in &groups {
                expect_message(group, "before").await;
                expect_message(group, "after").await;
            }
            Ok(groups[0].flush(5 * SECOND).await?)
        });
    }
}
