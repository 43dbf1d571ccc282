//! Collects the evidence about a node or a cell's server through the HTTP API.

use std::io;
use std::net::TcpStream;
use std::time::Duration;

use kv_basics::refusal_code::RefusalCode;
use kv_status::answers::StatusView;
use kv_status::diagnosis::{CellReport, Evidence, FailingCheck, is_loopback};
use kv_status::member_role::SERVED_CELL;
use kv_status::port_diagnosis;

use crate::client::{NodeClient, RequestError, explain_old_release};

/// Path of the cell's list of servers. With `stale`, a server answers from its own view, also without a leader.
const SERVERS: &str = "v1/operator/raft/configuration?stale";
/// Number of times that the list of servers is requested again while an election or a catch-up may be about to end.
const SETTLING_CHECKS: usize = 10;
/// Pause between those requests.
const SETTLING_INTERVAL: Duration = Duration::from_millis(200);
/// Age in milliseconds up to which a member that is not ready is given time to finish an ordinary start.
const START_MS: u64 = 3_000;
/// Timeout for connecting to a seed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Data collected from a node or from a cell's server.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) evidence: Evidence,
    /// A sentence for each part that could not be examined.
    pub(super) gaps: Vec<String>,
}

impl Report {
    pub(super) fn collect(client: &NodeClient) -> Result<Self, RequestError> {
        await_start(client)?;
        let is_server = port_diagnosis::is_cell(&client.addr);
        let mut report = Self { evidence: Evidence::new(is_server), gaps: Vec::new() };
        report.collect_gossip(client)?;
        let metrics = client.text("metrics")?;
        // An old release reports less, so the absence of findings would prove little.
        report.gaps.extend(explain_old_release(&client.addr, &metrics));
        let evidence = &mut report.evidence;
        evidence.add_metrics(&metrics);
        let (status, text) = client.status_and_text("readyz")?;
        evidence.unready = (status == 503).then(|| text.trim_end().to_owned());
        evidence.warnings =
            text.lines().filter_map(|line| line.strip_prefix("but ")).map(str::to_owned).collect();
        // A node that is still starting would only let the following requests wait.
        let is_ready = evidence.unready.is_none();
        if !is_server && is_ready {
            evidence.checks = request_failing_checks(client);
        }
        let knows_cell = evidence.view.members.iter().any(|it| it.tags.contains_key(SERVED_CELL));
        if is_server || knows_cell || is_ready {
            report.collect_cell(client);
        }
        Ok(report)
    }

    fn collect_gossip(&mut self, client: &NodeClient) -> Result<(), RequestError> {
        let evidence = &mut self.evidence;
        let members = client.members_body()?;
        evidence.view = members.view;
        evidence.excluded = members.excluded;
        evidence.changes = client.past_changes()?;
        evidence.add_status(&client.status()?);
        // From another host than the node's, a seed may look different.
        let is_here =
            client.addr.host == "localhost" || client.addr.socket_addr().is_some_and(is_loopback);
        let seed = evidence.last_failed_seed().filter(|_| is_here && evidence.view.live == 1);
        evidence.is_seed_port_closed = seed.is_some_and(|seed| is_port_closed(&seed.member));
        Ok(())
    }

    fn collect_cell(&mut self, client: &NodeClient) {
        let is_settling = |text: &str| CellReport::parse(text).is_some_and(|it| it.is_settling());
        let mut response = client.get_raw(SERVERS);
        for _ in 0..SETTLING_CHECKS {
            if !response.as_ref().is_ok_and(|it| it.status == 200 && is_settling(&it.text)) {
                break;
            }
            std::thread::sleep(SETTLING_INTERVAL);
            response = client.get_raw(SERVERS);
        }
        let evidence = &mut self.evidence;
        let Ok(response) = response else {
            evidence.cell_error = Some("no response in time".to_owned());
            return;
        };
        let text = response.text.trim_end();
        match response.status {
            200 => {
                evidence.cell = CellReport::parse(text);
                evidence.add_redis(&client.get("v1/redis?stale").unwrap_or_default());
            }
            // The token may be meant for the nodes alone, which says nothing about the cell's health.
            401 | 403 => self.gaps.push(format!("the cell was not examined: {text}")),
            // Status 404 means that the request has reached no cell.
            status if status == 404 || response.is_refusal(RefusalCode::NoCell) => {}
            _ => evidence.cell_error = Some(text.to_owned()),
        }
    }

    pub(super) const fn kind(&self) -> &'static str {
        if self.evidence.is_server { "server" } else { "node" }
    }
}

/// Waits while a member has only just started and is not ready. Until its seeds have had the time to answer, an ordinary start
/// looks like a fault.
fn await_start(client: &NodeClient) -> Result<(), RequestError> {
    let is_starting = |status: StatusView| {
        let view = status.cluster;
        status.unready.is_some()
            && view.members.iter().any(|it| it.name == view.node && it.since_ms < START_MS)
    };
    // A member that restarts again and again stays young.
    for _ in 0..u128::from(START_MS) / SETTLING_INTERVAL.as_millis() {
        if !is_starting(client.status()?) {
            break;
        }
        std::thread::sleep(SETTLING_INTERVAL);
    }
    Ok(())
}

/// Returns the checks that do not pass. If the request fails, a failing service still gets its note.
fn request_failing_checks(client: &NodeClient) -> Vec<FailingCheck> {
    let request = |state| client.get::<Vec<FailingCheck>>(&format!("v1/health/state/{state}")).ok();
    ["critical", "warning"].into_iter().filter_map(request).flatten().collect()
}

/// Whether a host refuses a connection at once. Firewalls mostly drop the packets instead.
fn is_port_closed(addr: &str) -> bool {
    let connect = |addr| TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT).err();
    let error = addr.parse().ok().and_then(connect);
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_closed_once_nothing_listens() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        assert!(!is_port_closed(&addr));
        drop(listener);
        assert!(is_port_closed(&addr));
    }
}
