//! The builder of a member's settings, and the broadcasts that its settings deliver.

use rumormill::{Channel, Config, ConfigError, EventKind, Mode, Params, Zone};
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, NodeOptions, NodeOptionsBuilder, StartError};
use tokio::time::{sleep, timeout};

use super::{MINUTE, SECOND, choose_seeds};

fn builder(name: &str) -> NodeOptionsBuilder {
    NodeOptions::builder(name, "0.0.0.0:7946")
}

#[test]
fn the_builder_starts_from_quick_and_a_wan_changes_only_the_timings() {
    assert_eq!(builder("ada").build().unwrap().params, Params::quick());
    let options = builder("ada").label("red").wan().build().unwrap();
    let expected =
        Config { wait_for_gossip_members: false, label: b"red".to_vec(), ..Config::wan() };
    assert_eq!(*options.params, expected);
}

#[test]
fn each_choice_reaches_the_options() {
    let NodeOptions { params, advertise, .. } = builder("ada")
        .advertise("192.0.2.7:1")
        .key([1; 16])
        .key([2; 32])
        .zone("east")
        .allowed_networks(["192.0.2.0/24".parse().unwrap()])
        .probes(MINUTE, SECOND)
        .packet_size_max(1200)
        .relay_bytes_max(2 << 20)
        .wait_for_all_members()
        .skip_replays()
        .follow_paths()
        .build()
        .unwrap();
    assert_eq!(advertise, "192.0.2.7:1".parse().ok());
    assert_eq!(params.keyring.primary().unwrap().as_bytes(), [2; 32]);
    assert_eq!(params.zone, Some(Zone::named("east")));
    assert!(!params.allows([192, 0, 3, 1].into()));
    assert_eq!((params.probe_interval, params.probe_timeout), (Some(MINUTE), SECOND));
    assert_eq!(params.packet_size_max, 1200);
    let Config { relay_bytes_max, wait_for_all_members, fetch_replays, .. } = *params;
    assert_eq!((relay_bytes_max, wait_for_all_members, fetch_replays), (2 << 20, true, false));
    assert!(params.follow_paths);
}

#[test]
fn following_paths_without_relays_fails_the_build_with_the_reason() {
    let reason =
        |change: fn(&mut Config)| match builder("ada").follow_paths().configure(change).build() {
            Err(StartError::Config(ConfigError::FollowPathsWithoutRelays { reason })) => reason,
            other => panic!("{other:?}"),
        };
    assert!(reason(|config| config.rumor_mode = Mode::Classic).contains("matching"));
    assert!(
        reason(|config| config.neighbors = vec![([192, 0, 2, 1], 7946).into()])
            .contains("neighbours")
    );
    assert!(reason(|config| config.prune = false).contains("prune"));
}

#[test]
fn an_invalid_choice_fails_the_build() {
    assert!(matches!(builder("").build(), Err(StartError::Name(_))));
    assert!(matches!(builder("ada").key("").build(), Err(StartError::Key(_))));
    assert!(builder("ada").key("").key([7; 16]).build().is_ok(), "the later call wins");
    let keyless = builder("ada").keyring(rumormill::Keyring::new());
    assert!(matches!(keyless.build(), Err(StartError::EmptyKeyring)));
    assert!(matches!(builder("ada").probes(SECOND, SECOND).build(), Err(StartError::Config(_))));
    assert!(matches!(builder("ada").relay_bytes_max(1).build(), Err(StartError::Config(_))));
}

#[test]
fn an_encrypted_wan_loses_no_broadcast_to_packet_loss() {
    simulate(choose_seeds(1, 10), async |sim| {
        let mut members = Vec::new();
        for name in ["ada", "bob", "eve", "joe", "kim"] {
            let member = Cluster::start(builder(name).wan().key([7; 32]).build()?).await?;
            sim.set_delay(name, SECOND / 20);
            sim.set_loss(name, 2);
            member.join_hosts(["ada:7946"]).await?;
            members.push(member);
        }
        sim.wait_until(5 * MINUTE, || members.iter().all(|it| it.members().len() == 5)).await;
        let subscriptions = Vec::from_iter(members[1..].iter().map(Cluster::events));
        for number in 0..100 {
            members[0].broadcast(Channel(1), &[number]).await?;
            sleep(SECOND / 10).await;
        }
        for mut events in subscriptions {
            let mut arrived = 0;
            while arrived < 100 {
                let event = timeout(MINUTE, events.next()).await?.unwrap();
                arrived += u32::from(matches!(event.fact, EventKind::Rumor { .. }));
            }
        }
        Ok(())
    });
}
