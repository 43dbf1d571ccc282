//! Groups whose members have tags that leave no room for the node's boot epoch.

use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Group, GroupEvent};
use tokio::time::{sleep, timeout};

use super::*;

fn set_long_tags(member: &Cluster) {
    member.set_tags([("notes", "n".repeat(470))]).unwrap();
}

pub(super) async fn expect_message(group: &Group, expected: &str) {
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
fn growing_tags_of_one_member_cost_the_others_no_message() {
    // The first length leaves room for the advert alone, and the second for nothing.
    for len in [450, 491] {
        simulate(0..2, async |sim| {
            let members = start_joined(&sim, HOSTS).await;
            members[..2].iter().for_each(set_long_tags);
            let groups = members
                .each_ref()
                .map(|it| it.group("log", Order::Total(Way::Sequencer), 3).unwrap());
            sleep(10 * SECOND).await;
            members[2].set_tags([("notes", "n".repeat(len))])?;
            for number in 0..40 {
                groups[number % 3].send(number.to_string()).await?;
                sleep(SECOND / 20).await;
            }
            for group in &groups {
                for number in 0..40 {
                    expect_message(group, &number.to_string()).await;
                }
            }
            Ok(())
        });
    }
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
fn a_running_group_repeats_nothing_when_a_newcomer_has_no_room_for_its_epoch() {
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
