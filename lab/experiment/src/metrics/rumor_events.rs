//! Groups the events of all traces by rumour, in one pass.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use super::{Creation, MetricsError, Scene};
use crate::trace::{Event, RumorTag, Saying, Trace, TraceFormat, Why};

/// Events of one rumour.
#[derive(Clone, Debug)]
pub(super) struct RumorEvents {
    pub(super) creation: Creation,
    /// First receipt of each node, with the index of its trace, ascending.
    pub(super) firsts: Vec<(usize, FirstReceipt)>,
    /// Datagrams with the rumour, with the index of the sender's trace, ascending.
    pub(super) sent: Vec<(usize, DatagramRecord)>,
    /// Control messages about the rumour, with the index of the sender's trace, ascending.
    pub(super) told: Vec<(usize, ControlRecord)>,
}

/// Earliest receipt of a node, by its own clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstReceipt {
    pub(super) t: u64,
    pub(super) from: Option<SocketAddr>,
    pub(super) hop: Option<u32>,
}

/// A datagram that carried the rumour. In a thesis log, a copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct DatagramRecord {
    pub(super) t: u64,
    pub(super) to: SocketAddr,
    pub(super) why: Why,
    pub(super) bytes: u64,
    /// Number of copies, at least 1.
    pub(super) copies: u64,
}

/// A control message about the rumour, or about a link while the rumour was the latest one.
#[derive(Clone, Copy, Debug)]
pub(super) struct ControlRecord {
    pub(super) t: u64,
    pub(super) to: SocketAddr,
    pub(super) saying: Saying,
}

/// Returns the events of each measured rumour, in the order of creation.
pub(super) fn group_by_rumor(
    scene: &Scene<'_>,
    traces: &[Trace],
) -> Result<Vec<RumorEvents>, MetricsError> {
    let creations = creations(scene, traces)?;
    let group =
        |creation| RumorEvents { creation, firsts: Vec::new(), sent: Vec::new(), told: Vec::new() };
    let mut groups: Vec<RumorEvents> = creations.into_iter().map(group).collect();
    let by_tag: BTreeMap<RumorTag, usize> =
        groups.iter().enumerate().map(|(index, group)| (group.creation.tag, index)).collect();
    for (node, trace) in traces.iter().enumerate() {
        for event in &trace.events {
            match event {
                Event::Recv { t, id, from, hop } => {
                    if let Some(&index) = by_tag.get(id) {
                        let first = FirstReceipt { t: *t, from: *from, hop: *hop };
                        groups[index].note_receipt(node, first);
                    }
                }
                Event::Send { t, to, why, bytes, rumors } => {
                    let sent = DatagramRecord {
                        t: *t,
                        to: *to,
                        why: *why,
                        bytes: (*bytes).into(),
                        copies: 0,
                    };
                    for (index, copies) in copies_on_board(trace.format, rumors, &by_tag) {
                        groups[index].sent.push((node, DatagramRecord { copies, ..sent }));
                    }
                }
                Event::Tell { t, to, said } => {
                    for (saying, tag) in said {
                        let index = match tag {
                            Some(tag) => by_tag.get(tag).copied(),
                            None => latest(&groups, *t),
                        };
                        if let Some(index) = index {
                            let told = ControlRecord { t: *t, to: *to, saying: *saying };
                            groups[index].told.push((node, told));
                        }
                    }
                }
                _ => {}
            }
        }
    }
    Ok(groups)
}

/// Index of the last rumour created by then.
fn latest(groups: &[RumorEvents], t: u64) -> Option<usize> {
    groups.partition_point(|group| group.creation.t <= t).checked_sub(1)
}

impl RumorEvents {
    fn note_receipt(&mut self, node: usize, receipt: FirstReceipt) {
        match self.firsts.last_mut() {
            Some((last, first)) if *last == node => {
                if receipt.t < first.t {
                    *first = receipt;
                }
            }
            _ => self.firsts.push((node, receipt)),
        }
    }
}

/// Number of copies in a datagram, by rumour.
fn copies_on_board(
    format: TraceFormat,
    rumors: &[(RumorTag, u32)],
    by_tag: &BTreeMap<RumorTag, usize>,
) -> BTreeMap<usize, u64> {
    if format == TraceFormat::Thesis {
        // A thesis log does not name the rumour, as there is only one.
        return by_tag.values().map(|&index| (index, 1)).collect();
    }
    let mut copies: BTreeMap<usize, u64> = BTreeMap::new();
    for (tag, count) in rumors {
        if let Some(&index) = by_tag.get(tag).filter(|_| *count > 0) {
            let sum = copies.entry(index).or_default();
            *sum = sum.saturating_add((*count).into());
        }
    }
    copies
}

/// Creations of the measured rumours, in the order of time.
fn creations(scene: &Scene<'_>, traces: &[Trace]) -> Result<Vec<Creation>, MetricsError> {
    let mut creations = Vec::new();
    for (creator, trace) in traces.iter().enumerate() {
        for event in &trace.events {
            if let Event::Create { t, id } = event {
                creations.push(Creation { creator, tag: *id, t: *t });
            }
        }
    }
    creations.sort_by_key(|creation| creation.t);
    let (count, expected) = (creations.len(), scene.rumors());
    match count {
        0 => Err(MetricsError::NoCreation),
        _ if count == expected => Ok(creations.split_off(scene.warm as usize)),
        _ => Err(MetricsError::OtherCreations { count, expected }),
    }
}
