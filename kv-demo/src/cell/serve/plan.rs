//! Everything that a server derives from its settings before it binds a port or touches its directory.
//!
//! The start and `--check` both build a [`Plan`], so that `--check` refuses the settings that the start would refuse.

use std::net::SocketAddr;
use std::sync::Arc;

use kv_common::tls::TlsFiles;
use kv_config::Preset;
use kv_config::settings::Settings;
use kv_status::member_role::ROTATES_KEYS;
use rumormill::NodeName;
use rumormill_coord::http::AccessToken;
use rumormill_coord::redis::{Password, ServerConfig};
use rumormill_coord::serve::{HTTP, REDIS, ServeError, check_tags, second_cell};
use rumormill_tokio::NodeOptions;

use super::{CellError, CellSetup, WanSetup};

/// The validated settings of a server, with its secrets and certificates loaded.
pub(crate) struct Plan {
    pub(super) token: Option<AccessToken>,
    pub(super) password: Option<Password>,
    pub(super) redis_tls: Option<Arc<ServerConfig>>,
    pub(super) node: NodeOptions,
    pub(super) wan_node: Option<NodeOptions>,
}

impl std::fmt::Debug for Plan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plan").finish_non_exhaustive()
    }
}

impl Plan {
    pub(super) fn new(setup: &CellSetup) -> Result<Self, CellError> {
        second_cell::check(&setup.data_dir)?;
        let token = setup.http_token.text()?.map(|text| AccessToken::new(&text)).transpose()?;
        let password = setup.resp_password.text().map_err(CellError::Password)?;
        let password = password.map(|text| Password::new(text.as_bytes()));
        let redis_tls = setup.resp_tls.clone().map(TlsFiles::read).transpose()?;
        let params = rumormill::Params::try_from(setup.settings.server_config(&setup.server))?;
        let name = setup.name.as_deref().map(NodeName::new).transpose()?;
        let mut node = NodeOptions::new(name, setup.bind, params);
        node.advertise = setup.advertise;
        // The program has judged its settings already, and its refusals name flags instead of methods.
        node.insecure = true;
        let wan_node = setup.wan.as_ref().map(|wan| wan_node(setup, wan)).transpose()?;
        let plain_http = setup.http_tls.is_none().then_some(setup.http);
        check_tags(tags(setup, setup.http, setup.resp), plain_http, setup.memory)
            .map_err(ServeError::from)?;
        Ok(Self { token, password, redis_tls, node, wan_node })
    }
}

/// Returns the member of the pool of all datacentres, with the same gossip settings but the timing of the profile `wan`.
///
/// The pool carries no broadcasts, so `--follow-paths` does not apply to it.
fn wan_node(setup: &CellSetup, wan: &WanSetup) -> Result<NodeOptions, CellError> {
    let mut settings =
        Settings { preset: Preset::Wan, follow_paths: false, ..setup.settings.clone() };
    // The label differs, so that a seed of a single datacentre given by mistake does not merge the clusters.
    settings.wire.label.extend(b"/wan");
    (settings.wire.label_incoming, settings.wire.label_outgoing) = (true, true);
    let name =
        setup.name.as_ref().map(|name| NodeName::new(format!("{name}.{}", setup.datacenter)));
    let name = name.transpose().map_err(ServeError::WanName)?;
    let mut node = NodeOptions::new(name, wan.bind, settings.params()?);
    node.advertise = wan.advertise;
    // The program has judged the pool's ports together with the others.
    node.insecure = true;
    Ok(node)
}

/// Returns the operator's tags and those that the program adds, for a server whose clients' ports have these addresses.
pub(super) fn tags(
    setup: &CellSetup,
    http: SocketAddr,
    redis: Option<SocketAddr>,
) -> Vec<(String, String)> {
    let own = [
        redis.map(|addr| (REDIS, addr.to_string())),
        setup.key_file.as_ref().map(|_| (ROTATES_KEYS, "1".to_owned())),
        // With TLS, the tag is a URL. A client that expects a plain address cannot parse the URL and skips this server, so
        // it sends no token in clear.
        setup.http_tls.as_ref().map(|_| (HTTP, format!("https://{http}"))),
    ];
    let own = own.into_iter().flatten().map(|(name, value)| (name.to_owned(), value));
    setup.settings.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).chain(own).collect()
}
