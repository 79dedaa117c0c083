//! Resolves connection settings as `redis-cli` does. That client has no URL parameters, so we accept the
//! parameters of the registered `redis` URI scheme and of `redis-py`.

use super::{Client, nothing};
use crate::url::environment::Environment;
use crate::url::error::Problem;
use crate::url::settings::Meaning::{Harmless, Only, Sets};
use crate::url::settings::{ConnectionSettings, Key, Parameter, parameter, variable};

pub(crate) static REDIS: Client =
    Client { parameters: PARAMETERS, complete, complete_tls: nothing, password_sources: "REDISCLI_AUTH" };

const PARAMETERS: &[Parameter] = &[
    parameter("db", Sets(Key::Database)),
    parameter("username user", Sets(Key::User)),
    variable("", "VALKEYCLI_AUTH", Sets(Key::Password)),
    variable("", "REDISCLI_AUTH", Sets(Key::Password)),
    parameter("ssl_cert_reqs", Only(&["required", "CERT_REQUIRED"])),
    parameter("ssl_check_hostname", Only(&["true"])),
    parameter(
        "client_name decode_responses encoding health_check_interval max_connections protocol retry_on_timeout \
         socket_connect_timeout socket_keepalive socket_timeout timeout",
        Harmless,
    ),
];

fn complete(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    settings.add_missing(ConnectionSettings::of_variables(PARAMETERS, environment)?);
    settings.fill_list(Key::Host, "127.0.0.1");
    Ok(())
}
