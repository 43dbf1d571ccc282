//! Groups whose members have tags that leave no room for the node's boot epoch.

use rumormill_group::multicast::{Order, total::Way};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{ElectionMethod, Group, GroupEvent};
use tokio::time::{sleep, timeout};

use super::*;

fn set_long_tags(member: &Cluster) {
    member.set_tags([("notes", "n".repeat(470))]).unwrap();
}

/// Sets tags on the node itself, which does not protect the room of an epoch.
fn force_tags(member: &Cluster, len: usize) {
    member.call(|node, now| node.set_tags(now, [("notes", "n".repeat(len))])).unwrap();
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
fn a_call_that_would_take_the_room_of_an_epoch_fails_and_changes_nothing() {
    simulate(0..1, async |sim| {
        let [ada, bob] = start_joined(&sim, ["ada", "bob"]).await;
        let notes = |len| "n".repeat(len);
        bob.set_tags([("notes", notes(491))])?;
        bob.group("log", Order::Fifo, 2).unwrap_err();
        set_long_tags(&bob);
        let groups = [ada.group("log", Order::Fifo, 2)?, bob.group("log", Order::Fifo, 2)?];
        let meta = bob.call(|node, _| node.local().meta.to_vec());
        for member in [&ada, &bob] {
            member.set_tags([("notes", notes(491))]).unwrap_err();
            member.set_tag("notes", Some(&notes(491))).unwrap_err();
        }
        // This tag would fit, but only in place of the epoch.
        bob.elect("twelve-bytes", ElectionMethod::highest_name()).unwrap_err();
        assert_eq!(bob.call(|node, _| node.local().meta.to_vec()), meta);
        sleep(5 * SECOND).await;
        groups[1].send("hello").await?;
        expect_message(&groups[0], "hello").await;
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
            force_tags(&members[2], len);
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
fn a_group_survives_tags_that_the_node_lets_take_the_room_of_its_epoch() {
    // These tags and an empty tag of the group take all 512 bytes.
    let fill_tags = |member: &Cluster| force_tags(member, 491);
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
            set_long_tags(&bob);
            let groups = [ada.group("log", order, 2)?, bob.group("log", order, 2)?];
            if !is_late {
                fill_tags(&bob);
            }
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
            set_long_tags(&joe);
            let _at_joe = joe.group("log", order, 3)?;
            force_tags(&joe, 491);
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
