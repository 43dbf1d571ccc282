//! Counters in maps, and the wall clock by which they expire.

use rumormill_tokio::simulation::simulate;
use tokio::time::sleep;

use super::{HOSTS, MINUTE, SECOND, open_maps, start_joined};

#[test]
fn concurrent_additions_all_count_and_reach_a_watch_after_their_member_has_crashed() {
    simulate(0..2, async |sim| {
        let members = start_joined(&sim, HOSTS).await;
        let maps = open_maps(&members).await;
        let mut changes = maps[0].watch();
        sim.set_loss("bob", 30);
        for _ in 0..50 {
            for map in &maps {
                map.add_with_ttl("calls", 1, 10 * MINUTE)?;
            }
            sleep(SECOND / 100).await;
        }
        while changes.next().await.unwrap().1.unwrap() != "150" {}
        sim.crash("bob").await;
        sleep(MINUTE).await;
        assert_eq!(maps[2].add("calls", -1)?, 149);
        sleep(10 * MINUTE).await;
        assert_eq!((maps[0].get("calls"), maps[2].get("calls")), (None, None));
        Ok(())
    });
}

#[test]
fn a_wall_clock_that_jumps_expires_the_entries_of_its_host_only() {
    simulate(0..1, async |sim| {
        let members = [sim.start("ada").await, sim.start("bob").await];
        let maps = open_maps(&members).await;
        for map in &maps {
            map.add_with_ttl("calls", 1, 10 * MINUTE)?;
        }
        let start = members[0].unix_time();
        sim.set_unix_time("ada", start + 60 * MINUTE);
        sleep(MINUTE).await;
        assert_eq!(members.each_ref().map(|it| it.unix_time() - start), [61 * MINUTE, MINUTE]);
        assert_eq!((maps[0].get("calls"), maps[1].get("calls")), (None, Some("1".into())));
        Ok(())
    });
}
