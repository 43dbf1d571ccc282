//! Key rotation at a server of a cell. Its gossip cluster and its WAN pool share one keyring.

use std::sync::Arc;

use kv_common::http_error::HttpError;
use kv_common::http_server::key_routes::{self, KeyCredential, KeyRequest};
use kv_config::keys::{KeyChange, KeyStore};
use kv_status::answers::KeysView;
use kv_status::key_manager::{KeyHolder, KeyManager, KeyStatus, RotationError, parse_install};
use rumormill::{EventKind, Keyring};
use rumormill_coord::http::HttpOptions;
use rumormill_coord::serve::Pool;
use rumormill_tokio::Cluster;

/// The gossip members of a server. Raft's connections and those between datacentres follow the keys of these members.
#[derive(Debug)]
struct GossipMembers {
    local: Cluster,
    wan: Option<Cluster>,
}

impl KeyHolder for GossipMembers {
    async fn read_keys(&self) -> Result<KeyStatus, RotationError> {
        let mut status = self.local.call(|node, _| KeyStatus::read(node));
        if let Some(wan) = &self.wan {
            wan.call(|node, _| status.add_cluster(node));
        }
        Ok(status)
    }

    async fn set_keys(&self, ring: Keyring) -> Result<(), RotationError> {
        for cluster in [&self.local].into_iter().chain(&self.wan) {
            cluster.call(|node, _| node.keyring_mut().clone_from(&ring));
        }
        Ok(())
    }
}

/// The keys of a running server.
#[derive(Debug)]
pub(super) struct EncryptionKeys {
    manager: Arc<KeyManager<GossipMembers>>,
    cluster: Cluster,
}

impl EncryptionKeys {
    pub(super) fn new(cluster: &Cluster, pool: Option<&Pool>, store: Option<KeyStore>) -> Self {
        let wan = pool.map(|pool| pool.cluster().clone());
        let manager = KeyManager::new(GossipMembers { local: cluster.clone(), wan }, store);
        Self { manager, cluster: cluster.clone() }
    }

    /// Adds the routes of `kv-demo keys` to the server's HTTP API.
    pub(super) fn add_routes(&self, options: &mut HttpOptions) {
        let manager = Arc::clone(&self.manager);
        let routes = key_routes::routes(move |request, credential| {
            let manager = Arc::clone(&manager);
            async move {
                let view = handle_request(manager, request, credential).await;
                view.map_err(|error| HttpError::with_code(error.status(), error.to_string()))
            }
        });
        options.local_routes = Some(routes);
    }

    /// Applies the changes that Serf agents request, as long as the server runs.
    pub(super) async fn answer_serf(self) {
        let mut events = self.cluster.events();
        while let Some(event) = events.next().await {
            if let EventKind::AskKeyChange { ask, from, change } = event.fact {
                tracing::info!(agent = %from, "key change requested by a Serf agent");
                let outcome = Arc::clone(&self.manager).change_for_serf(&change).await;
                let outcome = outcome.as_ref().map(|&()| ()).map_err(String::as_str);
                self.cluster.call(|node, now| node.answer_key_change(now, ask, outcome));
            }
        }
    }
}

async fn handle_request(
    manager: Arc<KeyManager<GossipMembers>>,
    request: KeyRequest,
    credential: KeyCredential,
) -> Result<KeysView, RotationError> {
    let (change, is_forced) = match request {
        KeyRequest::List => return manager.list().await,
        KeyRequest::Install(text) => (parse_install(&text)?, false),
        KeyRequest::Use(key) => (KeyChange::Use(key.fingerprint), key.is_forced),
        KeyRequest::Remove(key) => (KeyChange::Remove(key.fingerprint), key.is_forced),
    };
    if let KeyCredential::Proof(proof) = credential {
        manager.require_proof(&change, is_forced, &proof).await?;
    }
    manager.change(change, is_forced).await
}
