//! Selects the members to which a gossip tick sends, as memberlist does (`docs/reference/protocol.md#gossip`).

use super::detection::ring::{Draw, Pool, Sampling, sample};
use super::member::{MemberId, MemberState};
use super::table::{Record, Table};
use crate::config::Params;
use crate::context::Context;
use crate::time::Instant;

/// Draws `gossip_fanout` random members of a list. The recently dead are included, members that left are not.
pub(crate) fn gossip_targets(
    list: impl Pool,
    table: &Table,
    me: MemberId,
    cx: &mut Context,
) -> Draw {
    let Context { now, params, rngs, .. } = cx;
    let sampling = match params.mode().gossips_as_original {
        true => Sampling::Draws,
        false => Sampling::Exhaustive,
    };
    sample(params.gossip_fanout, list, table, sampling, &mut rngs.gossip, |id, record| {
        id != me && is_gossip_target(record, params, *now)
    })
}

/// Returns whether a member may be sent gossip. A dead member still gets gossip for a while, so that it can refute its
/// death if it is in fact alive.
fn is_gossip_target(record: &Record, params: &Params, now: Instant) -> bool {
    match record.state {
        MemberState::Alive | MemberState::Suspect => true,
        MemberState::Dead => now.saturating_since(record.since) <= params.gossip_to_dead,
        MemberState::Left => false,
    }
}
