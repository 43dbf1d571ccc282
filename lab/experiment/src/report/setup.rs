//! Parts of the results that record the payload, the bandwidth and the delays of an experiment.

use kv_config::Mode;
use serde::{Deserialize, Serialize};

use crate::quantities::{Bandwidth, Payload};
use crate::topology::{RoundTrips, Topology};

/// The load of one run on the slow links between the quarters of the thesis' network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct QuarterCopies {
    pub(crate) topology: Topology,
    pub(crate) nodes: u32,
    pub(crate) mode: Mode,
    pub(crate) repeat: u32,
    /// Copies in the window whose sender and recipient are in different quarters, per measured message.
    pub(crate) copies: f64,
}

/// Record of the payload, the bandwidth and the round trips of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setup {
    payload_bytes: Option<Payload>,
    bandwidth_bits_per_second: Option<Bandwidth>,
    round_trips: Option<MatrixSource>,
    /// Whether the runs belong to the thesis' suite, which has its own summary and page.
    #[serde(default, rename = "suite", skip_serializing_if = "core::ops::Not::not")]
    pub(crate) is_suite: bool,
}

/// Origin of a matrix of round trips.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct MatrixSource {
    /// Name of the file, without its folder.
    file: String,
    /// Number of hosts in the file.
    hosts: usize,
    /// How the file was read. Empty for a plain matrix of round trips in milliseconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    remarks: Vec<String>,
}

impl Setup {
    pub(crate) fn new(
        payload: Option<Payload>,
        bandwidth: Option<Bandwidth>,
        matrix: Option<&RoundTrips>,
    ) -> Self {
        Self {
            payload_bytes: payload,
            bandwidth_bits_per_second: bandwidth,
            round_trips: matrix.map(|it| MatrixSource {
                file: it.file_name(),
                hosts: it.hosts(),
                remarks: it.remarks().to_vec(),
            }),
            is_suite: false,
        }
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) const fn bandwidth(&self) -> Option<Bandwidth> {
        self.bandwidth_bits_per_second
    }

    pub(crate) const fn has_round_trips(&self) -> bool {
        self.round_trips.is_some()
    }

    /// Describes each option in a note below the tables.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let payload =
            self.payload_bytes.map(|len| format!("Each message wrote a value of {len} bytes."));
        let bandwidth = self.bandwidth_bits_per_second.map(|bandwidth| {
            format!("From the first message on, each node sent and received at {bandwidth}/s.")
        });
        let round_trips = self.round_trips.as_ref().map(|MatrixSource { file, hosts, remarks }| {
            let delays = if remarks.is_empty() {
                format!("Delays are half of the round trips in {file}")
            } else {
                format!("Delays come from {file}: {}", remarks.join("; "))
            };
            format!("{delays}. Nodes took its {hosts} hosts in turn, from the first line on.")
        });
        [payload, bandwidth, round_trips].into_iter().flatten()
    }
}
