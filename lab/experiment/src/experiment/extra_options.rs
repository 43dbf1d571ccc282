//! Options that [`Options`] cannot hold, because programs write that struct as a literal: the size of
//! the payload, the bandwidth of the nodes, and a matrix of round trips.

use std::sync::Arc;

use kv_config::settings::Settings;

use super::options::{Options, Place};
use crate::quantities::{Bandwidth, ExtraOptionError, Payload};
use crate::topology::RoundTrips;

/// Further options of an experiment, for [`run_all_with`](super::run_all_with). The default changes nothing.
///
/// ```
/// let mut extra = kv_lab::experiment::ExtraOptions::default();
/// extra.payload = Some("1kB".parse()?);
/// extra.bandwidth = Some("10Mbit".parse()?);
/// # Ok::<(), kv_lab::experiment::ExtraOptionError>(())
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ExtraOptions {
    /// Length of the written value. `None`: the six bytes of the original experiment.
    pub payload: Option<Payload>,
    /// Bandwidth at which each node sends, and at which it receives. Virtual time only. `None`: unlimited.
    pub bandwidth: Option<Bandwidth>,
    /// Round trips between the nodes. They replace the delay of [`Options::place`].
    pub round_trips: Option<Arc<RoundTrips>>,
    /// Whether the experiment is the thesis' suite.
    pub(crate) is_suite: bool,
}

impl ExtraOptions {
    /// Checks that an experiment with `options` can honour these options.
    ///
    /// # Errors
    ///
    /// [`ExtraOptionError`] for a bandwidth with processes, and for a payload that does not fit a datagram.
    pub fn check(&self, options: &Options) -> Result<(), ExtraOptionError> {
        if self.bandwidth.is_some() && !matches!(options.place, Place::World(_)) {
            let text = "--bandwidth is for virtual time only: add --runtime sim, or leave it out";
            return Err(ExtraOptionError(text.to_owned()));
        }
        let mut settings = options
            .modes
            .iter()
            .map(|&mode| Settings::new(options.preset, mode, options.overrides));
        self.payload.map_or(Ok(()), |payload| settings.try_for_each(|it| payload.check(&it)))
    }
}
