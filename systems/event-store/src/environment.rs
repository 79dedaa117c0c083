//! Rejects the environment variables that configure `KurrentDB`.
//!
//! This server is configured by flags only. If it ignored `KURRENTDB_CERTIFICATE_FILE`, it would run without
//! TLS, and if it ignored `KURRENTDB_CLUSTER_SIZE`, each node would become a separate database. A node
//! therefore doesn't start with such a variable, unless the variable is known to be harmless or agrees with
//! the flags.

use std::ffi::OsString;

use crate::args::Plan;

const PREFIXES: [&str; 2] = ["KURRENTDB_", "EVENTSTORE_"];

// The following tables have setting names without the prefix and without underscores.

/// The beginnings of the settings that affect neither data nor access.
const HARMLESS_PREFIXES: &[&str] = &[
    // Logs, statistics and licenses.
    "LOG",
    "DISABLELOGFILE",
    "STATS",
    "TELEMETRY",
    "LICENSING",
    // Tuning.
    "CACHEDCHUNKS",
    "CHUNKSCACHESIZE",
    "STREAMINFOCACHECAPACITY",
    "READERTHREADS",
    "WORKERTHREADS",
    "PROJECTIONTHREADS",
    "KEEPALIVE",
    "GOSSIPINTERVAL",
    "GOSSIPTIMEOUT",
    "REPLICATIONHEARTBEAT",
    // Features that are always on, or whose requests fail with an error.
    "RUNPROJECTIONS",
    "STARTSTANDARDPROJECTIONS",
    "ENABLEATOMPUBOVERHTTP",
    "DISABLEADMINUI",
];

/// The variables that `KurrentDB` doesn't read, but that applications commonly use to find it.
const CLIENT_VARIABLES: &[&str] =
    &["URL", "URI", "CONNECTIONSTRING", "HOST", "PORT", "USER", "USERNAME", "PASSWORD", "VERSION", "IMAGE"];

/// The settings that are harmless when they are `false`, because this server always behaves that way.
const OFF_BY_DESIGN: &[&str] =
    &["MEMDB", "DEV", "DISCOVERVIADNS", "ALLOWANONYMOUSSTREAMACCESS", "ENABLETRUSTEDAUTH", "READONLYREPLICA"];

/// The flags that replace common settings.
const FLAGS: &[(&[&str], &str)] = &[
    (&["DB"], "--data-dir"),
    (&["NODEIP", "EXTIP"], "--bind"),
    (&["NODEPORT", "HTTPPORT"], "--port"),
    (&["CLUSTERSIZE", "CLUSTERDNS", "GOSSIPSEED"], "--initial-cluster"),
    (&["REPLICATIONIP", "REPLICATIONPORT", "INTIP", "INTTCPPORT"], "--listen-peer-urls"),
    (&["ADVERTISEHOSTTOCLIENTAS", "ADVERTISENODEPORTTOCLIENTAS"], "--advertise-client-url"),
    (&["CERTIFICATEFILE"], "--certificate-file"),
    (&["CERTIFICATEPRIVATEKEYFILE"], "--certificate-private-key-file"),
    (&["TRUSTEDROOTCERTIFICATESPATH"], "--trusted-root-certificates-path"),
    (&["CERTIFICATERESERVEDNODECOMMONNAME"], "--certificate-reserved-node-common-name"),
    (&["DEFAULTADMINPASSWORD"], "--admin-password-file"),
    (&["MAXAPPENDSIZE"], "--max-append-size"),
];

/// The error for variables that would be ignored. It omits their values, which can be passwords.
#[derive(Debug, thiserror::Error)]
#[error("KurrentDB's environment variables are not supported; unset {}", .0.join(", "))]
pub(crate) struct UnsupportedVariablesError(Vec<String>);

/// Checks that a node with this configuration can safely ignore `variables`.
pub(crate) fn check(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
    plan: &Plan,
) -> Result<(), UnsupportedVariablesError> {
    let mut unsupported = Vec::new();
    for (name, value) in variables {
        let name = name.to_string_lossy();
        let uppercase = name.to_ascii_uppercase();
        let Some(setting) = PREFIXES.iter().find_map(|prefix| uppercase.strip_prefix(prefix)) else {
            continue;
        };
        let setting = setting.replace('_', "");
        if is_harmless(&setting, &value.to_string_lossy().to_ascii_lowercase(), plan) {
            continue;
        }
        unsupported.push(match FLAGS.iter().find(|(settings, _)| settings.contains(&setting.as_str())) {
            Some((_, flag)) => format!("{name} (use {flag})"),
            None => name.into_owned(),
        });
    }
    unsupported.sort();
    if unsupported.is_empty() { Ok(()) } else { Err(UnsupportedVariablesError(unsupported)) }
}

fn is_harmless(setting: &str, value: &str, plan: &Plan) -> bool {
    match setting {
        "INSECURE" if value == "true" => plan.tls.is_none(),
        // A secure `KurrentDB` has TLS, and requires a login.
        "INSECURE" => plan.tls.is_some() && plan.admin_setup.is_some(),
        "NODEPORT" | "HTTPPORT" => value.parse() == Ok(plan.clients.port()),
        "CLUSTERSIZE" => value.parse() == Ok(plan.cluster.members.iter().count()),
        _ if OFF_BY_DESIGN.contains(&setting) => value == "false",
        _ => {
            HARMLESS_PREFIXES.iter().any(|prefix| setting.starts_with(prefix))
                || CLIENT_VARIABLES.contains(&setting)
                || is_service_link(setting, value)
        }
    }
}

/// True for the variables that Kubernetes sets for a service with a name such as `kurrentdb` or
/// `eventstore-2`. Examples are `KURRENTDB_SERVICE_HOST` and `EVENTSTORE_2_PORT_2113_TCP_ADDR`.
fn is_service_link(setting: &str, value: &str) -> bool {
    let names_a_port = |(_, rest): (&str, &str)| rest.starts_with(|first: char| first.is_ascii_digit());
    setting.ends_with("SERVICEHOST")
        || setting.contains("SERVICEPORT")
        || setting.split_once("PORT").is_some_and(names_a_port)
        || value.starts_with("tcp://")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::Flags;

    fn check_all(variables: &str) -> Result<(), String> {
        let plan = Flags::parse_from(["event-store"]).plan().unwrap();
        let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        check(pairs.map(|(name, value)| (name.into(), value.into())), &plan).map_err(|why| why.to_string())
    }

    #[test]
    fn harmless_variables_are_accepted() {
        let variables = "EVENT_STORE_USER=a KURRENTDB_INSECURE=True EVENTSTORE_RUN_PROJECTIONS=All \
                         KURRENTDB_NODE_PORT=2113 KURRENTDB_MEM_DB=false KURRENTDB__LICENSING__LICENSE_KEY=k \
                         KURRENTDB_URL=u KURRENTDB_SERVICE_HOST=h EVENTSTORE_2_PORT_2113_TCP_ADDR=h \
                         EVENTSTORE_2_PORT=tcp://h:2113";
        assert_eq!(check_all(variables), Ok(()));
    }

    #[test]
    fn variables_that_affect_data_or_access_are_rejected() {
        let variables = "KURRENTDB_INSECURE=false KURRENTDB_CLUSTER_SIZE=3 EventStore_Db=/data \
                         KURRENTDB_MEM_DB=true KURRENTDB_NODE_PORT=2114 EVENTSTORE_CERTIFICATE_FILE=f \
                         KURRENTDB_CONFIG=f KURRENTDB__Authorization__DefaultPolicyType=streampolicy";
        for variable in variables.split_whitespace() {
            let error = check_all(variable).unwrap_err();
            assert!(error.contains(variable.split('=').next().unwrap()), "{error}");
        }
    }

    #[test]
    fn error_names_the_flags_but_no_values() {
        assert_eq!(
            check_all("KURRENTDB_DEFAULT_ADMIN_PASSWORD=hunter2 KURRENTDB_CONFIG=f").unwrap_err(),
            "KurrentDB's environment variables are not supported; unset KURRENTDB_CONFIG, \
             KURRENTDB_DEFAULT_ADMIN_PASSWORD (use --admin-password-file)"
        );
    }
}
