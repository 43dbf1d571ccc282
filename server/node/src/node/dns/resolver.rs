//! Answers to DNS queries, from the latest catalog or from another server.

use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use kv_catalog::Catalog;
use kv_catalog::dns::{Answer, Distances, ForeignAlias, RCODE, Settings, Transport, Zone, refuse};
use tokio::sync::watch;

use super::forward::Forwarder;
use super::near::Coordinates;

/// Answers queries about services from the catalog, and forwards those about other domains.
#[derive(Debug)]
pub(super) struct DnsResolver {
    settings: Settings,
    catalog: watch::Receiver<Arc<Catalog>>,
    forward: Option<Forwarder>,
    /// Name of the elected leader, as far as this node knows.
    leader: Mutex<Option<String>>,
    /// Empty without `--dns-near`.
    coordinates: Mutex<Coordinates>,
    /// Seed of the next answer's order, which spreads clients over the instances.
    next_seed: AtomicU64,
}

impl DnsResolver {
    pub(super) fn new(
        settings: Settings,
        catalog: watch::Receiver<Arc<Catalog>>,
        forward: Option<Forwarder>,
    ) -> io::Result<Self> {
        let seed = rumormill_mio::entropy::<8>()?;
        let next_seed = AtomicU64::new(u64::from_le_bytes(seed));
        let (leader, coordinates) = (Mutex::default(), Mutex::default());
        Ok(Self { settings, catalog, forward, leader, coordinates, next_seed })
    }

    pub(super) fn set_leader(&self, leader: Option<String>) {
        *self.leader.lock().unwrap_or_else(PoisonError::into_inner) = leader;
    }

    pub(super) fn set_coordinates(&self, coordinates: Coordinates) {
        *self.coordinates.lock().unwrap_or_else(PoisonError::into_inner) = coordinates;
    }

    /// Answers from the catalog, without waiting.
    pub(super) fn answer_from_catalog(
        &self,
        message: &[u8],
        transport: Transport,
        client: IpAddr,
    ) -> Answer {
        // The event loop may publish another catalog meanwhile.
        let catalog = Arc::clone(&self.catalog.borrow());
        let leader = self.leader.lock().unwrap_or_else(PoisonError::into_inner);
        let coordinates = self.coordinates.lock().unwrap_or_else(PoisonError::into_inner);
        let round_trips = coordinates.seen_from(client);
        let distances = round_trips.as_ref().map(|it| it as &dyn Distances);
        let zone = Zone { leader: leader.as_deref(), distances, ..self.zone(&catalog) };
        let answer =
            zone.answer(message, transport, self.next_seed.fetch_add(1, Ordering::Relaxed));
        match answer {
            // After SERVFAIL, resolvers retry or ask another server.
            Answer::Message(_) if !catalog.has_begun() => {
                Answer::Message(refuse(message, RCODE::ServerFailure))
            }
            answer => answer,
        }
    }

    /// Returns the response for an outcome of [`answer_from_catalog`](Self::answer_from_catalog). Asks the server of
    /// other domains if necessary; without one, queries about them are refused.
    pub(super) async fn complete(
        &self,
        answer: Answer,
        message: &[u8],
        transport: Transport,
    ) -> Option<Vec<u8>> {
        Some(match (answer, &self.forward) {
            (Answer::Ignore, _) => return None,
            (Answer::Message(response), _) => response,
            (Answer::OtherDomain | Answer::ForeignAlias(_), None) => {
                refuse(message, RCODE::Refused)
            }
            (Answer::OtherDomain, Some(forward)) => {
                let response = forward.query(message, transport).await;
                response.unwrap_or_else(|| refuse(message, RCODE::ServerFailure))
            }
            (Answer::ForeignAlias(alias), Some(forward)) => {
                let query = alias.query();
                let mut response = forward.query(&query, transport).await;
                if transport == Transport::Udp
                    && response.as_deref().is_some_and(ForeignAlias::is_truncated)
                {
                    response = forward.query(&query, Transport::Tcp).await;
                }
                let catalog = Arc::clone(&self.catalog.borrow());
                self.zone(&catalog).answer_alias(message, transport, alias, response.as_deref())
            }
        })
    }

    fn zone<'a>(&'a self, catalog: &'a Catalog) -> Zone<'a> {
        Zone { catalog, settings: &self.settings, leader: None, distances: None }
    }
}
