//! Messages about hubs: what members without hubs get, and what a hostile member achieves.

use std::collections::BTreeSet;

use rumormill::wire::control::{Control, HUB_TREE};
use rumormill::wire::envelope::Envelope;
use rumormill::wire::message::{Message, MessageType};
use rumormill::{Config, Mode};

use crate::util::overlay::{SECOND, clear, copies, receipts, say, settled};
use crate::util::{Cluster, addr, parts};

/// Members that find their links, more than there are trees, after the election of their hub.
fn elected(size: usize, change: impl Fn(usize, &mut Config)) -> Cluster {
    let mut cluster = settled(&vec![Vec::new(); size], |index, config| {
        config.trees = 2;
        change(index, config);
    });
    cluster.run_for(20 * SECOND);
    clear(&mut cluster);
    cluster
}

/// The trees that announcements and digests have named to a member.
fn trees_named_to(cluster: &Cluster, index: usize) -> BTreeSet<u8> {
    let mut trees = BTreeSet::new();
    for sent in cluster.sent.iter().filter(|sent| sent.to == addr(index)) {
        for message in parts(&sent.bytes) {
            let Message::User(user) = message else { continue };
            match Envelope::decode(user) {
                Ok(Some(Envelope::Control(Control::IHave { entries, .. }))) => {
                    trees.extend(entries.iter().map(|entry| entry.tree));
                }
                Ok(Some(Envelope::Control(Control::Digest { entries, .. }))) => {
                    trees.extend(entries.iter().map(|entry| entry.tree));
                }
                _ => {}
            }
        }
    }
    trees
}

/// Release 0.1.2 refuses a whole message that names the hubs' tree.
#[test]
fn members_without_hubs_get_each_rumour_and_never_the_number_of_the_hubs_tree() {
    let mut cluster = elected(6, |index, config| match index {
        4 => config.rumor_mode = Mode::Classic,
        5 => config.coordinates = false,
        _ => {}
    });
    // The rumour is under way when a member arrives that follows links, but not hubs.
    cluster.crash(5);
    cluster.run_for(40 * SECOND);
    clear(&mut cluster);
    say(&mut cluster, 0, b"news");
    cluster.start(5, Config { rumor_mode: Mode::Matching, coordinates: false, ..Config::lan() });
    cluster.act(5, |node, now| node.join(now, &[addr(0)]));
    cluster.run_for(10 * SECOND);
    assert_eq!(receipts(&mut cluster)[&b"news"[..]], BTreeSet::from([1, 2, 3, 4, 5]));
    assert!(trees_named_to(&cluster, 1).contains(&HUB_TREE));
    for index in [4, 5] {
        let trees = trees_named_to(&cluster, index);
        assert!(trees.contains(&0) && !trees.contains(&HUB_TREE), "{index}: {trees:?}");
    }
}

#[test]
fn forged_messages_about_hubs_lose_no_rumour_and_the_tree_recovers() {
    const SIZE: usize = 5;
    let mut cluster = elected(SIZE, |_, _| ());
    let address = |index| {
        let std::net::SocketAddr::V4(addr) = addr(index) else { panic!("tests use IPv4") };
        [&addr.ip().to_ipv6_mapped().octets()[..], &addr.port().to_be_bytes()].concat()
    };
    let mut bodies = vec![(1, vec![0; 4]), (3, vec![0]), (3, vec![4]), (3, vec![255]), (5, vec![])];
    bodies.extend((0..=SIZE).flat_map(|index| [(2, address(index)), (4, address(index))]));
    for (number, (flags, body)) in (0..).zip(bodies) {
        let packet = [&[MessageType::USER.0, b'R', b'M', 0x1f, flags, 0, 0], &body[..]].concat();
        for (to, from) in (0..SIZE).flat_map(|to| (0..=SIZE).map(move |from| (to, from))) {
            cluster.hear(to, from, &packet);
        }
        say(&mut cluster, usize::from(number) % SIZE, &[number]);
        cluster.run_for(3 * SECOND);
        assert_eq!(receipts(&mut cluster)[&[number][..]].len(), SIZE - 1, "{flags} {body:?}");
    }
    // Forged children repeat no request, and expire.
    cluster.run_for(75 * SECOND);
    clear(&mut cluster);
    say(&mut cluster, 0, b"after");
    cluster.run_for(SECOND);
    assert_eq!(copies(&cluster) as usize, SIZE - 1);
}

#[test]
fn children_stay_when_the_parameters_change() {
    const SIZE: usize = 5;
    let mut cluster = elected(SIZE, |_, _| ());
    for index in 0..SIZE {
        let params = cluster.node(index).params().clone();
        cluster.act(index, |node, now| node.set_params(now, params));
    }
    say(&mut cluster, 0, b"news");
    cluster.run_for(SECOND);
    assert_eq!(receipts(&mut cluster)[&b"news"[..]].len(), SIZE - 1);
    assert_eq!(copies(&cluster) as usize, SIZE - 1);
}
