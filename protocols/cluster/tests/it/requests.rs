//! Requests and queries, whose waiting and timers no runtime helps with.

use rumormill::{Channel, Config, NodeName, SendError};
use rumormill_cluster::{Bytes, Caller, ProtocolEvent, Protocols, Query, RequestError, RequestId};
use rumormill_sim::ProcessId;

use crate::members::{MINUTE, Members, SECOND};

const JOBS: Channel = Channel(100);

fn start_servers(count: usize) -> Members {
    let mut members = Members::start_joined(count, &Config::quick());
    for index in 0..count {
        assert_eq!(members.call(index, |protocols, _, _| protocols.serve(JOBS)), Ok(()));
    }
    members
}

/// Sends a request from the first member.
fn ask(members: &mut Members, to: &NodeName, payload: &[u8]) -> Result<RequestId, RequestError> {
    members.call(0, |it, node, time| it.request(node, time, (to, JOBS), payload, MINUTE))
}

fn expect_request(members: &mut Members, index: usize) -> (Caller, Bytes) {
    members.expect(index, |event| match event {
        ProtocolEvent::Request { caller, payload, .. } => Some((caller, payload)),
        _ => None,
    })
}

fn expect_answer(members: &mut Members) -> (RequestId, Result<Bytes, RequestError>) {
    members.expect(0, |event| match event {
        ProtocolEvent::Answered { id, result } => Some((id, result)),
        _ => None,
    })
}

#[test]
fn a_request_is_answered_rejected_or_times_out() {
    let mut members = start_servers(2);
    for index in 0..2 {
        let to = members.name(index);
        for expected in [Ok("done".into()), Err(RequestError::Dropped), Err(RequestError::TimedOut)]
        {
            let id = ask(&mut members, &to, b"job").unwrap();
            let (caller, payload) = expect_request(&mut members, index);
            assert_eq!((caller.name(), &payload[..]), (&members.name(0), &b"job"[..]));
            members.call(index, |protocols, node, time| match expected {
                Ok(_) => protocols.reply(node, time, caller, b"done"),
                Err(RequestError::Dropped) => protocols.reject(node, time, caller),
                Err(_) => drop(caller),
            });
            assert_eq!(expect_answer(&mut members), (id, expected));
        }
    }
    let error = ask(&mut members, &NodeName::new("nobody").unwrap(), b"");
    assert_eq!(error, Err(RequestError::NotSent(SendError::UnknownMember)));
}

#[test]
fn a_request_to_a_crashed_member_has_not_run() {
    let mut members = start_servers(2);
    let to = members.name(1);
    members.0.crash(ProcessId::new(1));
    ask(&mut members, &to, b"job").unwrap();
    assert!(!expect_answer(&mut members).1.unwrap_err().may_have_run());
}

#[test]
fn held_requests_are_limited_and_keep_their_order() {
    let mut members = start_servers(2);
    let to = members.name(1);
    let (count, error) = members.call(0, |protocols, node, time| {
        let mut send =
            |job| protocols.request(node, time, (&to, JOBS), &vec![job; 1 << 20], MINUTE);
        (0..=u8::MAX).find_map(|job| Some((job, send(job).err()?))).unwrap()
    });
    assert!(matches!(error, RequestError::NotSent(SendError::BuffersFull { .. })), "{error}");
    assert!((64..=72).contains(&count), "{count}");
    members.expect(0, |event| matches!(event, ProtocolEvent::Writable).then_some(()));
    for job in 0..12 {
        assert_eq!(expect_request(&mut members, 1).1[0], job);
    }
}

#[test]
fn a_query_has_one_outcome_for_each_member_with_the_tag() {
    let mut members = start_servers(4);
    for index in 1..4 {
        members.call(index, |it, node, time| it.set_tag(node, time, "role", Some("web"))).unwrap();
    }
    members.0.run_for(5 * SECOND);
    let query = Query::new(JOBS, b"load?", 5 * SECOND).tag("role", "web").concurrency(1);
    members.call(0, |protocols, node, time| protocols.query(node, time, query));
    let (caller, _) = expect_request(&mut members, 1);
    members.call(1, |protocols, node, time| protocols.reply(node, time, caller, b"low"));
    let mut outcomes = Vec::new();
    members.expect(0, |event| match event {
        ProtocolEvent::QueryAnswered { member, result, .. } => {
            outcomes.push((member, result));
            None
        }
        event => matches!(event, ProtocolEvent::QueryEnded { .. }).then_some(()),
    });
    let results = [Ok("low".into()), Err(RequestError::TimedOut), Err(RequestError::NotAsked)];
    assert_eq!(outcomes, Vec::from_iter((1..4).map(|index| members.name(index)).zip(results)));
}

#[test]
fn a_stop_fails_the_pending_requests() {
    let mut members = start_servers(2);
    let to = members.name(1);
    let id = ask(&mut members, &to, b"job").unwrap();
    members.call(0, Protocols::stop);
    assert_eq!(expect_answer(&mut members), (id, Err(RequestError::Stopped)));
    assert_eq!(ask(&mut members, &to, b"job"), Err(RequestError::NotSent(SendError::Left)));
}
