//! What `Cluster::keys` promises, under bursts, restarts and partitions.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use rumormill::{Key, Keyring};
use rumormill_tokio::simulation::{Simulation, simulate};
use rumormill_tokio::{Cluster, Keys, NodeOptions};
use tokio::time::sleep;

use super::{HOSTS, MINUTE, SECOND, list_names};

fn key(byte: u8) -> Key {
    Key::new(&[byte; 16]).unwrap()
}

fn ring(byte: u8) -> Keyring {
    let mut ring = Keyring::new();
    ring.install(key(byte)).unwrap();
    ring
}

/// The file with a member's keys, which outlives the member.
struct KeyFile {
    ring: Mutex<Keyring>,
    is_broken: AtomicBool,
}

struct Member {
    cluster: Cluster,
    keys: Keys,
    file: Arc<KeyFile>,
}

impl Member {
    /// Starts a member with the keys in its file, and joins the others.
    async fn start(host: &str, file: Arc<KeyFile>) -> Self {
        let options = NodeOptions::quick(host, "0.0.0.0:7946").unwrap();
        let options =
            options.configure(|config| config.keyring = file.ring.lock().unwrap().clone());
        let cluster = Cluster::start(options.unwrap()).await.unwrap();
        let target = Arc::clone(&file);
        let save = move |ring: &Keyring| {
            if target.is_broken.load(Ordering::Relaxed) {
                return Err(io::Error::other("the disk is full"));
            }
            *target.ring.lock().unwrap() = ring.clone();
            Ok(())
        };
        let keys = cluster.keys(save).unwrap();
        // Members that cannot join are the subject of some tests.
        let _ = cluster.join_hosts(HOSTS.map(|host| format!("{host}:7946"))).await;
        Self { cluster, keys, file }
    }

    /// The keys in use, which must be the stored ones.
    fn keyring(&self) -> Keyring {
        let used = self.cluster.call(|node, _| node.keyring().clone());
        assert_eq!(used, *self.file.ring.lock().unwrap());
        used
    }
}

async fn start_members(sim: &Simulation) -> [Member; 3] {
    let file = || Arc::new(KeyFile { ring: Mutex::new(ring(1)), is_broken: false.into() });
    let start = async |host| Member::start(host, file()).await;
    let members = [start("ada").await, start("bob").await, start("eve").await];
    sim.wait_until(MINUTE, || members.iter().all(|it| list_names(&it.cluster) == HOSTS)).await;
    members
}

#[test]
fn of_rotations_that_all_members_start_at_once_none_splits_the_cluster() {
    simulate(0..3, async |sim| {
        let [ada, bob, eve] = start_members(&sim).await;
        let _ =
            tokio::join!(ada.keys.rotate(key(2)), bob.keys.rotate(key(3)), eve.keys.rotate(key(4)));
        ada.keys.rotate(key(5)).await?;
        assert_eq!([&ada, &bob, &eve].map(Member::keyring), [5; 3].map(ring));
        Ok(())
    });
}

#[test]
fn a_member_that_restarts_during_a_rotation_rejoins_with_its_stored_keys() {
    simulate(0..6, async |sim| {
        let [ada, bob, eve] = start_members(&sim).await;
        let restart = async {
            sleep(SECOND * u32::try_from(sim.random(60)).unwrap() / 10).await;
            sim.crash("bob").await;
            Member::start("bob", Arc::clone(&bob.file)).await
        };
        let (rotated, bob) = tokio::join!(ada.keys.rotate(key(2)), restart);
        rotated?;
        assert_eq!([&ada, &bob, &eve].map(Member::keyring), [2; 3].map(ring));
        assert_eq!(list_names(&bob.cluster), HOSTS);
        Ok(())
    });
}

#[test]
fn a_member_that_cannot_store_or_is_cut_off_is_named_and_keeps_its_place() {
    simulate(0..2, async |sim| {
        let [ada, bob, eve] = start_members(&sim).await;
        bob.file.is_broken.store(true, Ordering::Relaxed);
        let error = ada.keys.rotate(key(2)).await.unwrap_err();
        assert!(error.to_string().contains("bob cannot store its keys"), "{error}");
        assert_eq!(bob.keyring(), ring(1));
        bob.file.is_broken.store(false, Ordering::Relaxed);

        sim.partition(&["eve"]);
        let error = ada.keys.rotate(key(2)).await.unwrap_err();
        assert!(error.to_string().contains("eve has failed or is cut off"), "{error}");
        sim.heal();
        sim.wait_until(2 * MINUTE, || {
            [&ada, &bob, &eve].map(|it| list_names(&it.cluster)) == [HOSTS; 3]
        })
        .await;
        ada.keys.rotate(key(2)).await?;
        assert_eq!([&ada, &bob, &eve].map(Member::keyring), [2; 3].map(ring));
        Ok(())
    });
}

#[test]
fn a_member_that_counts_as_failed_misses_the_key_and_rejoins_with_a_copy() {
    simulate(0..2, async |sim| {
        let [ada, bob, eve] = start_members(&sim).await;
        sim.partition(&["eve"]);
        sim.wait_until(MINUTE, || list_names(&ada.cluster) == ["ada", "bob"]).await;
        ada.keys.rotate(key(2)).await?;
        sim.heal();
        sleep(MINUTE).await;
        assert_eq!((eve.keyring(), list_names(&eve.cluster).len()), (ring(1), 1));

        sim.crash("eve").await;
        *eve.file.ring.lock().unwrap() = bob.keyring();
        let eve = Member::start("eve", eve.file).await;
        assert_eq!(list_names(&eve.cluster), HOSTS);
        Ok(())
    });
}

#[test]
fn a_rotation_finishes_without_its_caller() {
    simulate(0..2, async |sim| {
        let new_file =
            || Arc::new(KeyFile { ring: Mutex::new(ring(1)), is_broken: AtomicBool::new(false) });
        let ada = Member::start("ada", new_file()).await;
        let bob = Member::start("bob", new_file()).await;
        sleep(5 * SECOND).await;
        let _rotation = super::futures::set_aside(&sim, ada.keys.rotate(key(2))).await;
        sim.wait_until(MINUTE, || *bob.file.ring.lock().unwrap() == ring(2)).await;
        Ok(())
    });
}
