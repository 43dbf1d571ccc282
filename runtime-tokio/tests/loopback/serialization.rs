//! The feature `serde` of the core. This crate's dev-dependency on `rumormill-mio` enables it.

use rumormill::{Epidemic, MemberState, OwnedMember, Stop, Zone};
use serde_json::{from_value, json, to_value};

use super::*;

/// Settings in which every field with a form of its own differs from the default.
fn unusual() -> Config {
    Config {
        label: b"staging\xff".to_vec(),
        probe_interval: None,
        probe_timeout: Duration::from_nanos(1_500),
        heal_for: Duration::MAX,
        remember_dead: Duration::ZERO,
        zone: Some(Zone::named("rack-1")),
        allowed_networks: Some(vec!["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()]),
        neighbors: vec!["[::1]:7946".parse().unwrap()],
        repair: None,
        dedup: Some(false),
        ..Config::quick()
    }
}

fn refusal(settings: serde_json::Value) -> String {
    from_value::<Config>(settings).unwrap_err().to_string()
}

#[test]
fn settings_survive_json_toml_and_a_compact_format() {
    for config in [Config::memberlist(), Config::wan(), Config::serf(), unusual()] {
        let json = serde_json::to_string(&config).unwrap();
        assert_eq!(serde_json::from_str::<Config>(&json).unwrap(), config);
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        let bytes = postcard::to_vec(&config).unwrap();
        assert_eq!(postcard::from_bytes::<Config>(&bytes).unwrap(), config);
    }
}

#[test]
fn missing_settings_take_their_defaults() {
    let text = r#"
        label = "staging"
        zone = "rack-1"
        probe_interval = "1m30s"
        heal_interval = "off"
        repair = { stop = { coin = 4 } }
    "#;
    let expected = Config {
        label: b"staging".to_vec(),
        zone: Some(Zone::named("rack-1")),
        probe_interval: Some(Duration::from_secs(90)),
        heal_interval: None,
        repair: Some(Epidemic { stop: Stop::Coin(4), ..Epidemic::DEFAULT }),
        ..Config::default()
    };
    assert_eq!(toml::from_str::<Config>(text).unwrap(), expected);
    assert_eq!(toml::from_str::<Config>("").unwrap(), Config::default());
    assert_eq!(from_value::<Config>(json!({ "heal_interval": null })).unwrap().heal_interval, None);
}

/// Release 0.2.0 took omitted settings from `Config::memberlist`. These are the lines that the changelog tells its users to add.
#[test]
fn two_lines_restore_the_omitted_settings_of_release_0_2_0() {
    let read = |mode| {
        let text = format!("rumor_mode = \"{mode}\"\nwait_for_gossip_members = false");
        toml::from_str::<Config>(&text).unwrap()
    };
    assert_eq!(read("classic"), Config::memberlist());
    assert_eq!(read("matching"), Config::quick());
}

#[test]
fn every_duration_is_written_as_text() {
    let json = to_value(Config::memberlist()).unwrap();
    let written = ["probe_timeout", "probe_interval", "seen_for", "heal_for"].map(|key| &json[key]);
    assert_eq!(written, ["500ms", "1s", "2m", "24h"]);
    // This is how a new field would look whose form was forgotten.
    assert!(!json.to_string().contains("nanos"));
}

#[test]
fn mistakes_in_settings_are_errors_that_name_the_fix() {
    assert!(
        refusal(json!({ "probe_intervall": "1s" })).contains("unknown field `probe_intervall`")
    );
    assert!(refusal(json!({ "repair": { "feedbak": true } })).contains("unknown field `feedbak`"));
    assert!(refusal(json!({ "rumor_mode": "quick" })).contains("`matching`"));
    assert!(refusal(json!({ "allowed_networks": ["10.0.0.1"] })).contains("10.0.0.0/8"));
    assert!(refusal(json!({ "zone": "" })).contains("leave the field out"));
    let too_long = format!("{}h", u64::MAX);
    for text in ["", "5", "s", "-5s", "5 s", "1.5s", "5s3", "5d", "5\u{b5}", "off", &too_long] {
        assert!(refusal(json!({ "probe_timeout": text })).contains("\"30s\""), "{text}");
    }
    for key in ["probe_timeout", "probe_interval"] {
        assert!(refusal(json!({ key: 5 })).contains("\"30s\""), "{key}");
    }
}

#[test]
fn keys_are_not_written_and_their_loss_is_an_error() {
    let mut config = Config::memberlist();
    config.keyring.install(Key::new(b"0123456789abcdef").unwrap()).unwrap();
    let mut json = to_value(&config).unwrap();
    assert!(refusal(json.clone()).contains("install the keys"));
    assert_eq!(json["keyring"], "redacted");
    json["keyring"] = json!("none");
    assert_eq!(json, to_value(Config::memberlist()).unwrap(), "nothing else depends on the key");
    for key in [json!("0123456789abcdef"), json!(["0123456789abcdef"]), json!(123_456_789)] {
        assert!(!refusal(json!({ "keyring": key })).contains("123456789"));
    }
}

#[test]
fn names_are_text_where_they_can_be_and_are_checked() {
    for (bytes, json) in
        [("M\u{fc}nchen".as_bytes(), json!("M\u{fc}nchen")), (b"\xff", json!([255]))]
    {
        let name = NodeName::new(bytes).unwrap();
        assert_eq!(to_value(&name).unwrap(), json);
        assert_eq!(from_value::<NodeName>(json).unwrap(), name);
        let compact = postcard::to_vec(&name).unwrap();
        assert_eq!(postcard::from_bytes::<NodeName>(&compact).unwrap(), name);
    }
    for (json, reason) in [(json!(""), "empty"), (json!("x".repeat(256)), "at most 255 bytes")] {
        assert!(from_value::<NodeName>(json).unwrap_err().to_string().contains(reason));
    }
}

#[tokio::test]
async fn a_member_shows_its_tags_and_is_restored_exactly() {
    let ada = start("ada", Config::memberlist()).await;
    ada.set_tags([("role", "web")]).unwrap();
    let member = ada.members().remove(0);
    let mut json = to_value(&member).unwrap();
    assert_eq!(ada.call(|node, _| to_value(node.local())).unwrap(), json);
    assert_eq!([&json["name"], &json["state"], &json["tags"]["role"]], ["ada", "alive", "web"]);
    assert_eq!(from_value::<OwnedMember>(json.clone()).unwrap(), member);
    let compact = postcard::to_vec(&member).unwrap();
    assert_eq!(postcard::from_bytes::<OwnedMember>(&compact).unwrap(), member);

    json["tags"]["role"] = json!("db");
    assert!(from_value::<OwnedMember>(json.clone()).is_err(), "the meta has another role");
    json.as_object_mut().unwrap().remove("meta");
    let edited = from_value::<OwnedMember>(json.clone()).unwrap();
    assert_eq!((edited.tag("role"), edited.state), (Some("db"), MemberState::Alive));
    json["tags"]["role"] = json!("x".repeat(600));
    assert!(from_value::<OwnedMember>(json).unwrap_err().to_string().contains("512 fit"));
}
