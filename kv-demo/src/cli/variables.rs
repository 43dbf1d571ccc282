//! Warnings about environment variables that look like ours but have no effect.

use kv_config::names::nearest;
use kv_config::{HTTP_TOKEN, RESP_PASSWORD};
use kv_terminal::program::{ENCRYPT_KEY, PREFERRED_PREFIX, VARIABLE_PREFIX};
use kv_terminal::text_file::unquoted;

use super::client::{self, ADDR};
use super::environment::{SERVERS, settings};
use super::setting_name::variable_name;
use super::{help, import};

/// Variables that hold a secret. They have no flag, because every user of a machine can see command lines.
pub(super) const SECRETS: [&str; 4] = [ENCRYPT_KEY, HTTP_TOKEN, RESP_PASSWORD, import::PASSWORD];

/// The variable that the runtimes read themselves, in any program.
const UDP_OFFLOAD: &str = "RUMORMILL_UDP_OFFLOAD";

/// Returns a warning for each variable of this process that has one of our prefixes and is ignored.
pub(crate) fn variable_warnings() -> Vec<String> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    warnings_about(&variables.collect::<Vec<_>>())
}

fn warnings_about(variables: &[(String, String)]) -> Vec<String> {
    let all = help::command();
    let servers = SERVERS.iter().filter_map(|name| all.find_subcommand(name));
    let mut known: Vec<_> = servers.flat_map(settings).map(|(_, it)| variable_name(it)).collect();
    known.extend(SECRETS.into_iter().chain([ADDR]).map(str::to_owned));
    known.extend(client::FLAGS.map(|flag| flag.variable.to_owned()));
    let known = || known.iter().map(|name| &name[VARIABLE_PREFIX.len()..]);
    let warn = |(name, value): &(String, String)| {
        let plain = name.to_uppercase().replace('-', "_");
        let mut prefixes = [VARIABLE_PREFIX, PREFERRED_PREFIX].into_iter();
        let (prefix, rest) = prefixes.find_map(|it| Some((it, plain.strip_prefix(it)?)))?;
        if plain == *name && known().any(|known| known == rest) {
            let differs = |(other, other_value): &(String, String)| {
                let values = [value, other_value].map(|value| unquoted(value));
                other.strip_prefix(VARIABLE_PREFIX) == Some(rest)
                    && !values.contains(&"")
                    && values[0] != values[1]
            };
            return variables.iter().any(differs).then(|| {
                format!("the variable {name} overrides the same variable with the prefix {VARIABLE_PREFIX}")
            });
        }
        if name == UDP_OFFLOAD
            || is_of_kubernetes(name, variables)
            || prefix == PREFERRED_PREFIX && is_of_tests(rest, value)
        {
            return None;
        }
        let fix = nearest(rest, known()).map_or_else(
            || "`kv-demo node --help` names the variables".to_owned(),
            |near| format!("did you mean {prefix}{near}?"),
        );
        Some(format!("the variable {name} is unknown and ignored: {fix}"))
    };
    variables.iter().filter_map(warn).collect()
}

/// Returns whether Kubernetes has set a variable. For a service called `rumormill`, it sets `RUMORMILL_SERVICE_HOST`,
/// `RUMORMILL_PORT` and others.
fn is_of_kubernetes(name: &str, variables: &[(String, String)]) -> bool {
    let services = variables.iter().filter_map(|(name, _)| name.strip_suffix("SERVICE_HOST"));
    let mut rests = services.filter_map(|service| name.strip_prefix(service));
    rests.any(|rest| rest.starts_with("PORT") || rest.starts_with("SERVICE_"))
}

/// Returns whether `RUMORMILL_` followed by `rest` is a variable of this project's tests or of its simulation library.
fn is_of_tests(rest: &str, value: &str) -> bool {
    // The simulation's seed is a number. An address in this variable was meant for `--join`, and gets its warning.
    rest == "SEED" && value.parse::<u64>().is_ok()
        || ["WHOLE", "PROGRAM", "SERVERS", "REWRITE"].contains(&rest)
        || ["CI_", "TEST_"].iter().any(|start| rest.starts_with(start))
        // A misspelt `REQUIRE_TOKEN` leaves a port open, so it must get its warning.
        || rest.starts_with("REQUIRE_") && !rest.starts_with("REQUIRE_T")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(variables: &str) -> Vec<String> {
        let pairs = variables.split(' ').map(|it| it.split_once('=').unwrap_or((it, "1")));
        warnings_about(&pairs.map(|(name, value)| (name.into(), value.into())).collect::<Vec<_>>())
    }

    #[test]
    fn unknown_variables_are_named_with_the_nearest_known_one() {
        for prefix in [VARIABLE_PREFIX, PREFERRED_PREFIX] {
            for (name, meant) in [
                ("JION", "JOIN"),
                ("DATADIR", "DATA_DIR"),
                ("tags", "TAG"),
                ("REQUIRE_TOKENS", "REQUIRE_TOKEN"),
            ] {
                let found =
                    warnings(&format!("HOME {prefix}{name} {prefix}WAN_JOIN {prefix}HTTP_TOKEN"));
                let fix = format!("did you mean {prefix}{meant}?");
                assert_eq!(
                    found,
                    [format!("the variable {prefix}{name} is unknown and ignored: {fix}")]
                );
            }
        }
    }

    #[test]
    fn variables_of_kubernetes_and_of_tests_get_no_warning() {
        assert_eq!(warnings("KV_DEMO_PORT RUMORMILL_SEED=10.0.0.1").len(), 2);
        let kubernetes =
            "KV_DEMO_PORT KV_DEMO_SERVICE_HOST KV_DEMO_SERVICE_PORT KV_DEMO_PORT_7946_TCP";
        assert_eq!(warnings(kubernetes), [""; 0]);
        let tests = "RUMORMILL_WHOLE RUMORMILL_PROGRAM RUMORMILL_SEED RUMORMILL_REQUIRE_HOSTS";
        assert_eq!(warnings(tests), [""; 0]);
    }

    #[test]
    fn a_variable_with_both_prefixes_is_named_if_the_values_differ() {
        let found = warnings("KV_DEMO_LABEL=a RUMORMILL_LABEL=b");
        assert!(found.len() == 1 && found[0].contains("RUMORMILL_LABEL overrides"), "{found:?}");
        assert_eq!(
            warnings("KV_DEMO_LABEL=a RUMORMILL_LABEL=a KV_DEMO_ZONE=a RUMORMILL_ZONE="),
            [""; 0]
        );
    }
}
