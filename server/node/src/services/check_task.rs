//! Task that runs one check until it is dropped.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use kv_catalog::Health;
use tokio::runtime;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::check_definition::CheckDefinition;
use super::probe::{Probe, ProbeKind, ResultStreak};

/// Output of a TTL check without a report in time.
pub(super) const TTL_EXPIRED: &str = "TTL expired: the service has not reported its health in time";

/// Output of a check whose token may not run it any more.
const NOT_PERMITTED: &str = "the check has stopped, because its token was revoked or may not register such checks any \
     more: register the service again with a valid token";

/// Receiver of what a task finds.
pub(super) trait CheckListener: Send + Sync + 'static {
    /// Returns whether the token that has registered the check may still make the node run it.
    fn is_permitted(&self) -> bool;
    /// Handles a result.
    fn on_result(&self, health: Health, output: &str) -> impl Future<Output = ()> + Send;
    /// Handles that the check has been critical for `deregister_critical_service_after`.
    fn on_critical_for_too_long(&self);
}

/// A running check. Dropping it stops the check.
#[derive(Debug)]
pub(super) struct CheckTask {
    pub(super) definition: CheckDefinition,
    /// Time after which a report expires. `None` for other kinds than TTL.
    pub(super) ttl: Option<Duration>,
    pub(super) health: watch::Sender<Health>,
    /// Notified when the health of the service was reported over HTTP.
    pub(super) heartbeat: Arc<Notify>,
    task: AbortHandle,
}

impl Drop for CheckTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A check that is about to start.
#[derive(Debug)]
pub(super) struct CheckStart {
    pub(super) definition: CheckDefinition,
    pub(super) probe: Probe,
    pub(super) health: Health,
    /// Age of the last report of a TTL check, which is from before a restart.
    pub(super) report_age: Duration,
}

impl CheckStart {
    pub(super) fn spawn(
        self,
        runtime: &runtime::Handle,
        listener: impl CheckListener,
    ) -> CheckTask {
        let Self { definition, probe, health, report_age } = self;
        let ttl = matches!(probe.kind, ProbeKind::Ttl).then_some(probe.interval);
        let (health, heartbeat) = (watch::Sender::new(health), Arc::new(Notify::new()));
        let (changes, heartbeats) = (health.subscribe(), Arc::clone(&heartbeat));
        let task = runtime.spawn(async move {
            let run = async {
                match ttl {
                    Some(ttl) => expire_reports(&listener, ttl, report_age, &heartbeats).await,
                    None => repeat_probe(&listener, &probe).await,
                }
            };
            let remove = async {
                critical_for(probe.remove_after, changes).await;
                listener.on_critical_for_too_long();
            };
            tokio::join!(run, remove);
        });
        CheckTask { definition, ttl, health, heartbeat, task: task.abort_handle() }
    }
}

/// Returns when a check has been critical for `after`. `None`: never.
async fn critical_for(after: Option<Duration>, mut health: watch::Receiver<Health>) {
    let Some(after) = after else { return pending().await };
    // An error means that the task is being stopped.
    while health.wait_for(|health| *health == Health::Critical).await.is_ok() {
        let is_well_again = health.wait_for(|health| *health != Health::Critical);
        if timeout(after, is_well_again).await.is_err() {
            return;
        }
    }
    pending::<()>().await;
}

async fn expire_reports(
    listener: &impl CheckListener,
    ttl: Duration,
    first_age: Duration,
    heartbeat: &Notify,
) {
    let mut left = ttl.saturating_sub(first_age);
    loop {
        if timeout(left, heartbeat.notified()).await.is_err() {
            listener.on_result(Health::Critical, TTL_EXPIRED).await;
            heartbeat.notified().await;
        }
        left = ttl;
    }
}

async fn repeat_probe(listener: &impl CheckListener, probe: &Probe) {
    let mut streak = ResultStreak::default();
    loop {
        let (result, output) = if listener.is_permitted() {
            probe.run().await
        } else {
            (Health::Critical, NOT_PERMITTED.to_owned())
        };
        if let Some(health) = streak.count(result, probe) {
            listener.on_result(health, &output).await;
        }
        sleep(probe.interval).await;
    }
}
