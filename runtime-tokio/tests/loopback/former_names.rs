//! Names of earlier releases, which the documentation no longer shows.

use std::any::TypeId;

use rumormill_group::MachineDriver;
use rumormill_group::election::Election;

#[track_caller]
fn assert_same<Former: 'static, Current: 'static>() {
    assert_eq!(TypeId::of::<Former>(), TypeId::of::<Current>());
}

#[test]
#[allow(deprecated, reason = "programs of earlier versions use these names")]
fn former_names_still_mean_the_same_types() {
    // A type alias would not allow this import.
    use rumormill::Fact::LeaveDone;

    let _: rumormill::EventKind = LeaveDone;
    assert_same::<rumormill::Said, rumormill::TreeControl>();
    assert_same::<rumormill_tokio::Heard, rumormill_tokio::GroupEvent>();
    assert_same::<rumormill_tokio::Electorate, rumormill_tokio::ElectionMethod>();
    assert_same::<rumormill_group::Seat<Election>, MachineDriver<Election>>();
    assert_same::<rumormill_group::seat::Seat<Election>, MachineDriver<Election>>();
}
