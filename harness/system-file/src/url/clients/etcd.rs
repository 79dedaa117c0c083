//! Resolves connection settings as `etcdctl` does, including its `ETCDCTL_*` environment variables. The URL's
//! hosts correspond to `--endpoints`.

use super::Client;
use crate::url::environment::Environment;
use crate::url::error::Problem;
use crate::url::settings::Meaning::{Chooses, Harmless, Only, Sets, Unsupported};
use crate::url::settings::{ConnectionSettings, Key, Parameter, parameter, variable};

pub(crate) static ETCD: Client = Client {
    parameters: PARAMETERS,
    complete,
    complete_tls,
    password_sources: "ETCDCTL_USER or ETCDCTL_PASSWORD",
};

const PARAMETERS: &[Parameter] = &[
    variable("password", "ETCDCTL_PASSWORD", Sets(Key::Password)),
    variable("discovery-srv", "ETCDCTL_DISCOVERY_SRV", Unsupported),
    variable("auth-jwt-token", "ETCDCTL_AUTH_JWT_TOKEN", Unsupported),
    variable(
        "insecure-transport",
        "ETCDCTL_INSECURE_TRANSPORT",
        Chooses(Key::Mode, &[("true", ""), ("false", "verify-full"), ("1", ""), ("0", "verify-full")]),
    ),
    parameter("command-timeout dial-timeout keepalive-time keepalive-timeout", Harmless),
];

const TLS_VARIABLES: &[Parameter] = &[
    variable("", "ETCDCTL_CACERT", Sets(Key::Ca)),
    variable("", "ETCDCTL_CERT", Sets(Key::Certificate)),
    variable("", "ETCDCTL_KEY", Sets(Key::CertificateSecret)),
    variable("", "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", Only(&["false", "0"])),
];

fn complete(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    settings.add_missing(ConnectionSettings::of_variables(PARAMETERS, environment)?);
    if let Some(login) = environment.variable("ETCDCTL_USER")? {
        let (user, password) = login.split_once(':').unwrap_or((&login, ""));
        settings.set_default(Key::User, user);
        if settings.password.is_none() && settings.get(Key::User) == Some(user) {
            settings.set(Key::Password, password);
        }
    }
    Ok(())
}

fn complete_tls(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    settings.add_missing(ConnectionSettings::of_variables(TLS_VARIABLES, environment)?);
    Ok(())
}
