//! What a server of a cell knows about the gossip cluster, for `kv-demo members`, `watch`, `rtt`, `top` and `doctor`.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use kv_common::address_hints::{GuessSettings, add_address_metrics};
use kv_common::consul::to_json;
use kv_common::http_error::HttpError;
use kv_common::metrics::Metrics;
use kv_config::foreign::ForeignDatagramWarning;
use kv_status::answers::{MembersBody, StatusView};
use kv_status::diagnosis::{Evidence, diagnose};
use kv_status::membership::{
    AddressWarnings, Caveats, ChangeLog, StatusBody, exclusions, gossip_status, members_view,
    now_ms, round_trip, subject,
};
use rumormill_coord::http::MemberSource;
use rumormill_tokio::{Cluster, Events};
use tokio::sync::watch;

use super::CellSetup;

/// A server's gossip member, and the log of the membership changes that the member has seen.
#[derive(Debug)]
pub(super) struct Membership {
    cluster: Cluster,
    guess: Option<GuessSettings>,
    /// Code that needs both locks takes the cluster's lock first, which rules out a deadlock.
    changes: watch::Sender<ChangeLog>,
}

impl Membership {
    /// Starts a task that records the changes as long as the server runs.
    pub(super) fn start(cluster: &Cluster, setup: &CellSetup) -> Arc<Self> {
        let changes = watch::Sender::new(ChangeLog::default());
        let (wildcard, has_seeds) = (setup.bind.ip(), !setup.seeds.is_empty());
        let guess = (wildcard.is_unspecified() && setup.advertise.is_none())
            .then_some(GuessSettings { wildcard, has_seeds });
        let membership = Arc::new(Self { cluster: cluster.clone(), guess, changes });
        tokio::spawn(Arc::clone(&membership).record_changes(cluster.events()));
        membership
    }

    async fn record_changes(self: Arc<Self>, mut events: Events) {
        let mut address_warnings = AddressWarnings::default();
        let mut foreign_warning = ForeignDatagramWarning::default();
        while let Some(event) = events.next().await {
            let fact = &event.fact;
            self.cluster.call(|node, now| {
                address_warnings.on_event(node, now, fact);
                if let Some(warning) = foreign_warning.on_event(node.params(), fact) {
                    tracing::warn!("{warning}");
                }
                let member = subject(fact).and_then(|name| node.member(name.as_bytes()));
                self.changes.send_if_modified(|log| {
                    log.record(now_ms(), fact, node.local().name, member.as_ref()).is_some()
                });
            });
        }
    }
}

impl MemberSource for Membership {
    fn members(&self) -> Result<Bytes, HttpError> {
        to_json(&self.cluster.call(|node, now| {
            MembersBody::new(members_view(node, now, &self.changes.borrow()), exclusions(node, now))
        }))
    }

    fn add_metrics(&self, metrics: &mut Metrics) {
        self.cluster.call(|node, _| add_address_metrics(metrics, node, self.guess));
    }

    fn status(&self, unready: Option<String>) -> Result<Bytes, HttpError> {
        let view = self.cluster.call(|node, now| gossip_status(node, now, &self.changes.borrow()));
        let excluded = self.cluster.call(|node, now| exclusions(node, now));
        to_json(
            &StatusBody::new(StatusView { unready, ..view }, Caveats::default())
                .with_excluded(excluded),
        )
    }

    fn diagnosed_status(
        &self,
        unready: Option<String>,
        metrics: &str,
        cell: &str,
    ) -> Result<Bytes, HttpError> {
        let mut evidence = Evidence::new(true);
        evidence.add_cell(cell).map_err(|error| HttpError::bad_request(error.to_string()))?;
        let mut metrics = Metrics(metrics.to_owned());
        self.add_metrics(&mut metrics);
        evidence.add_metrics(&metrics.0);
        let view = self.cluster.call(|node, now| {
            let changes = self.changes.borrow();
            evidence.view = members_view(node, now, &changes);
            evidence.excluded = exclusions(node, now);
            evidence.changes = changes.since(0);
            evidence.add_metrics(&node.figures());
            StatusView { unready, ..gossip_status(node, now, &changes) }
        });
        evidence.add_status(&view);
        let body =
            StatusBody::new(view, Caveats::default()).with_findings(Some(diagnose(&evidence)));
        to_json(&body.with_excluded(evidence.excluded))
    }

    fn round_trip(&self, from: Option<&str>, to: &str) -> Result<Bytes, HttpError> {
        let view = self.cluster.call(|node, _| round_trip(node, from, to));
        to_json(&view.map_err(|error| HttpError::with_code(404, error.to_string()))?)
    }

    fn last_change(&self) -> u64 {
        self.changes.borrow().last()
    }

    fn changes(&self, after: u64) -> Result<Bytes, HttpError> {
        let changes = self.changes.borrow().since(after);
        to_json(&changes)
    }

    fn wait_for_change(&self, after: u64) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let mut changes = self.changes.subscribe();
        Box::pin(async move {
            // An error means that the server stops.
            let _ = changes.wait_for(|log| log.last() > after).await;
        })
    }
}
