//! The README's rate limiter, which grants a call only when two members have recorded it.

use rumormill::Channel;
use rumormill_cluster::ProtocolEvent;
use rumormill_sim::{ProcessId, Ratio};

use crate::maps::start_with_maps;
use crate::members::{MINUTE, SECOND};

const RECORD: Channel = Channel(101);
const KEY: &str = "ada/7/first-call";

/// Lets the member 0 grant a call, crashes one member at that moment, and returns the count at the member 2.
fn count_after_crash(has_witness: bool, victim: usize) -> usize {
    let mut members = start_with_maps(3);
    members.call(1, |protocols, _, _| protocols.serve(RECORD)).unwrap();
    // The broadcast of the write is lost, so only the request can save the grant.
    members.0.set_loss(ProcessId::FIRST, Ratio::ONE);
    members.call(0, |it, _, time| it.set_with_ttl(time, "m", KEY, b"", 10 * MINUTE)).unwrap();
    if has_witness {
        let witness = (&members.name(1), RECORD);
        members
            .call(0, |it, node, time| it.request(node, time, witness, KEY.as_bytes(), SECOND))
            .unwrap();
        let (caller, key) = members.expect(1, |event| match event {
            ProtocolEvent::Request { caller, payload, .. } => Some((caller, payload)),
            _ => None,
        });
        members.call(1, |protocols, node, time| {
            protocols
                .set_with_ttl(time, "m", str::from_utf8(&key).unwrap(), b"", 10 * MINUTE)
                .unwrap();
            protocols.reply(node, time, caller, b"");
        });
        members.expect(0, |event| {
            matches!(event, ProtocolEvent::Answered { result: Ok(_), .. }).then_some(())
        });
    }
    members.0.crash(ProcessId::new(victim));
    members.0.set_loss(ProcessId::FIRST, Ratio::percent(0));
    members.0.run_for(MINUTE);
    members.call(2, |protocols, _, _| protocols.share("m").unwrap().iter_prefix("ada/7/").count())
}

#[test]
fn a_grant_with_a_witness_counts_once_whichever_member_crashes() {
    assert_eq!([count_after_crash(true, 0), count_after_crash(true, 1)], [1, 1]);
    assert_eq!(count_after_crash(false, 0), 0, "without a witness, the grant is refunded");
}
