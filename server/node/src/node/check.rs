//! Dry run: validates a node's settings and prints them as a configuration file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

use kv_config::Overrides;
use kv_config::keys::{Fingerprint, last_run};
use kv_config::tag::Tag;
use kv_config::wire::WireOptions;
use kv_terminal::terminal::{escape, escape_json};
use rumormill::{BootEpoch, Identity, Incarnation, Instant, NodeName, Params};
use serde::Serialize;

use super::seeds::check_lan;
use super::setup::{NodeError, NodeSetup};
use crate::resp::RespConfig;

/// Placeholder name of a node without `--name`.
const PLACEHOLDER_NAME: &str = "this";

#[derive(Serialize)]
struct ConfigFile<'a> {
    defaults: Defaults,
    nodes: BTreeMap<&'a str, Node>,
}

#[derive(Serialize)]
struct Defaults {
    #[serde(flatten)]
    overrides: Overrides,
    dns_server: Option<String>,
    #[serde(flatten)]
    wire: WireOptions,
}

#[derive(Serialize)]
struct Node {
    bind: String,
    advertise: Option<String>,
    http: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    join: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    neighbors: Vec<String>,
    #[serde(flatten)]
    own: kv_config::NodeOptions,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, String>,
}

/// Validates `setup` and returns it as a configuration file with comments.
///
/// # Errors
///
/// [`NodeError`] if the parameters are inconsistent, the name is invalid, or the address cannot be advertised.
pub fn check(setup: &NodeSetup) -> Result<String, NodeError> {
    let (params, _) = super::open_keys(setup)?;
    // A running node may have the store open, so the store is taken to have content.
    if let Some(folder) = &setup.data_dir {
        last_run::check(folder, &params.keyring, setup.accepted_key.as_deref())?;
    }
    setup.name.as_deref().map(NodeName::new).transpose()?;
    check_tags(setup, params)?;
    check_lan(setup)?;
    kv_config::advertised::check(setup.bind, setup.advertise)?;
    let name = setup.name.as_deref().unwrap_or(PLACEHOLDER_NAME);
    let file =
        ConfigFile { defaults: defaults(setup), nodes: BTreeMap::from([(name, node(setup))]) };
    let mut text = String::new();
    let mut comment = |line: &str| {
        let _ = writeln!(text, "# {}", escape(line));
    };
    match (&setup.name, &setup.trace_name) {
        (None, _) => comment("Without --name the cluster calls this node by its address."),
        (Some(name), Some(own)) if name != own => {
            comment(&format!("{own}, which the cluster calls by its address."));
        }
        _ => {}
    }
    for hint in &setup.hints {
        comment(hint);
    }
    for (index, key) in setup.settings.wire.keyring.keys().enumerate() {
        let role = if index == 0 { "encrypts and decrypts" } else { "decrypts" };
        comment(&format!("The key {} {role}.", Fingerprint::of(key)));
    }
    let toml = toml::to_string(&file).map_err(|error| NodeError::System {
        what: "describe the node",
        source: std::io::Error::other(error),
    })?;
    // TOML accepts JSON's escape sequences.
    text.push_str(&escape_json(&toml));
    Ok(text)
}

impl NodeSetup {
    /// Validates the listeners, the secrets and the services, without opening a socket.
    ///
    /// # Errors
    ///
    /// The [`NodeError`] that starting the node would return.
    pub fn check_clients(&self) -> Result<(), NodeError> {
        self.http_token.read_token().map_err(NodeError::Token)?;
        self.resp.as_ref().map(RespConfig::read_credentials).transpose()?;
        self.offer.read(self.data_dir.as_deref())?;
        Ok(())
    }
}

/// Validates the tags by setting them on a throwaway node.
pub(super) fn check_tags(setup: &NodeSetup, params: Params) -> Result<(), NodeError> {
    let identity = Identity {
        name: NodeName::new(PLACEHOLDER_NAME)?,
        // The bound address may be `0.0.0.0`, about which the core would log a warning.
        addr: (Ipv4Addr::LOCALHOST, setup.bind.port()).into(),
        incarnation: Incarnation(1),
        boot_epoch: BootEpoch(1),
    };
    let mut node = rumormill::Node::new(Instant::ZERO, identity, params, [0; 32]);
    Ok(setup.set_tags(&mut node, Instant::ZERO)?)
}

fn defaults(setup: &NodeSetup) -> Defaults {
    let settings = &setup.settings;
    Defaults {
        overrides: Overrides {
            mode: Some(settings.mode),
            preset: Some(settings.preset),
            ..settings.overrides
        },
        dns_server: setup.resolver.server().map(|server| server.to_string()),
        wire: settings.wire.wishes(setup.key_file.as_ref()),
    }
}

fn node(setup: &NodeSetup) -> Node {
    Node {
        bind: setup.bind.to_string(),
        advertise: setup.advertise.map(|addr| addr.to_string()),
        http: setup.http.map(|addr| addr.to_string()),
        join: setup.seeds.iter().map(ToString::to_string).collect(),
        neighbors: setup.settings.neighbors.iter().map(ToString::to_string).collect(),
        own: setup.settings.own.clone(),
        tags: setup.settings.tags.iter().cloned().map(|Tag { key, value }| (key, value)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use kv_config::secret::Secret;
    use kv_config::settings::Settings;
    use kv_config::{Mode, Preset};

    use super::*;

    fn plain_setup() -> NodeSetup {
        let settings = Settings::new(Preset::Lan, Mode::Classic, Overrides::default());
        NodeSetup::new("127.0.0.1:7946".parse().unwrap(), settings)
    }

    #[test]
    fn an_address_that_others_cannot_reach_is_refused_as_at_the_start() {
        let check = |advertise: &str| {
            check(&NodeSetup { advertise: Some(advertise.parse().unwrap()), ..plain_setup() })
        };
        let refused = check("0.0.0.0:0").unwrap_err().to_string();
        assert!(refused.starts_with("0.0.0.0:7946 cannot be advertised"), "{refused}");
        assert!(check("[fe80::1]:1").is_err());
        assert!(check("192.0.2.1:1").unwrap().contains("advertise = \"192.0.2.1:1\""));
    }

    #[test]
    fn secrets_and_listeners_are_validated_as_at_startup() {
        let missing = Secret::File("/nowhere/kv-demo".into());
        let with_resp = |addr: &str, secret: &Secret| NodeSetup {
            resp: Some(RespConfig {
                addr: addr.parse().unwrap(),
                secret: secret.clone(),
                tls: None,
            }),
            ..plain_setup()
        };
        let refusal = |setup: NodeSetup| setup.check_clients().unwrap_err().to_string();
        let token = NodeSetup { http_token: missing.clone(), ..plain_setup() };
        assert!(
            refusal(token)
                .starts_with("--http-token-file or KV_DEMO_HTTP_TOKEN: no such file in /;")
        );
        assert!(
            refusal(with_resp("127.0.0.1:1", &missing))
                .starts_with("--resp-password-file or KV_DEMO_RESP_PASSWORD: no such file in /;")
        );
        with_resp("127.0.0.1:1", &Secret::None).check_clients().unwrap();
        plain_setup().check_clients().unwrap();
    }
}
