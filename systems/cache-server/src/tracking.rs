//! `CLIENT TRACKING` and related commands, which configure client-side caching.

use cache::command::{Client, Mode, TrackingOptions};
use cache::reply::{self, Sink};
use cache::tracking::{ClientId, Tracking};

use crate::connection::Connection;
use crate::server::Server;

/// Executes a tracking subcommand of `CLIENT`. Ignores other subcommands.
pub(crate) fn answer(connection: &mut Connection, asked: Client, server: &mut Server) {
    let number = connection.number;
    let tracking = &mut server.tracking;
    let done = match asked {
        Client::Tracking(options) => set(connection, options, server),
        Client::Caching(is_cached) => tracking.except(number, is_cached),
        Client::GetRedirect => {
            return reply::integer(&mut connection.replies, redirect(tracking, number));
        }
        Client::TrackingInfo => return connection.sink(|out| info(tracking, number, out)),
        _ => return,
    };
    match done {
        Ok(()) => reply::status(&mut connection.replies, "OK"),
        Err(why) => reply::error(&mut connection.replies, &why),
    }
}

fn set(connection: &Connection, options: TrackingOptions, server: &mut Server) -> Result<(), String> {
    if let Some(target) = options.redirect {
        let Some(place) = server.places.get(&target) else {
            return Err("ERR The client ID you want redirect to does not exist".to_owned());
        };
        // A user must not be able to inject messages into another user's connection.
        if server.connection(*place).is_some_and(|target| !target.login.is_same_user(&connection.login)) {
            return Err(
                "NOPERM invalidations can only be redirected to a connection of the same user".to_owned()
            );
        }
    }
    server.tracking.set(connection.number, options)
}

/// Returns the reply to `CLIENT GETREDIR`: the ID of the redirect target, 0 without a redirect, or -1 if
/// tracking is off.
fn redirect(tracking: &Tracking, number: ClientId) -> i64 {
    let client = tracking.client(number);
    client.map_or(-1, |client| i64::try_from(client.redirect.unwrap_or(0)).unwrap_or(i64::MAX))
}

fn info(tracking: &Tracking, number: ClientId, out: &mut dyn Sink) {
    let mut flags = Vec::new();
    let mut prefixes = &[][..];
    match tracking.client(number) {
        Some(client) => {
            flags.push("on");
            for mode in &client.modes {
                flags.push(mode.name());
                match mode {
                    Mode::OptIn if client.is_excepted => flags.push("caching-yes"),
                    Mode::OptOut if client.is_excepted => flags.push("caching-no"),
                    _ => {}
                }
            }
            if client.is_broken {
                flags.push("broken_redirect");
            }
            prefixes = &client.prefixes;
        }
        None => flags.push("off"),
    }
    out.map(3);
    reply::text(out.bytes(), b"flags");
    out.set(flags.len());
    for flag in flags {
        reply::text(out.bytes(), flag.as_bytes());
    }
    reply::text(out.bytes(), b"redirect");
    reply::integer(out.bytes(), redirect(tracking, number));
    reply::text(out.bytes(), b"prefixes");
    reply::list(out.bytes(), prefixes.len());
    for prefix in prefixes {
        reply::text(out.bytes(), prefix);
    }
}
