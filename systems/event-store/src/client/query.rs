//! `event-store query`: prints a projection's records, either from its current state or as of an earlier time
//! or position.

use std::io::Write as _;

use clap::Args;
use wire::read_models::moment::At;
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{Found, GetRequest, GetResponse, Moment, RangeRequest, Row, Wanted};

use super::time::moment;
use super::{Node, connect, error_message, print};

#[derive(Args, Clone, Debug)]
pub(crate) struct Query {
    /// The projection's name
    projection: String,
    /// Print only the record with this key
    #[arg(long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Print only records whose keys start with this prefix
    #[arg(long, conflicts_with = "key")]
    prefix: Option<String>,
    /// Query the state as it was at this time, such as 2026-11-22T10:00:00Z, or just after the event at this
    /// position
    #[arg(long, value_name = "TIME|POSITION", value_parser = moment)]
    as_of: Option<At>,
    /// Wait until the state includes the event at this position
    #[arg(
        long,
        value_name = "POSITION",
        default_value_t = 0,
        hide_default_value = true,
        conflicts_with = "as_of"
    )]
    after: u64,
    #[command(flatten)]
    node: Node,
}

impl Query {
    pub(super) async fn run(self) -> Result<String, String> {
        let Query { projection, key, prefix, as_of, after, node } = self;
        let channel = connect(&node).await?;
        super::ahead::warn(channel.clone(), as_of).await;
        let mut client = QueriesClient::new(channel);
        let as_of = as_of.map(|at| Moment { at: Some(at) });
        let mut state = Some(Wanted { projection: projection.clone(), after, as_of });
        if let Some(key) = key {
            let found = client.get(GetRequest { state, key: key.clone() }).await;
            let GetResponse { state, record } = found.map_err(|status| error_message(&status))?.into_inner();
            let state = state.unwrap_or_default();
            let missing =
                || format!("{projection} has no record with the key `{key}` at position {}", state.position);
            let record = record.ok_or_else(missing)?;
            report(as_of, state);
            return Ok(record);
        }
        let mut behind = None;
        let mut folded = 0;
        loop {
            let prefix = prefix.clone().unwrap_or_default();
            let request = RangeRequest { state: state.clone(), prefix, behind, limit: 0 };
            let found = client.range(request).await.map_err(|status| error_message(&status))?.into_inner();
            behind = found.rows.last().map(|row| row.key.clone());
            let mut lines = String::new();
            for Row { key, record } in found.rows {
                let key = serde_json::to_string(&key).map_err(|why| why.to_string())?;
                // Avoid `format!`, which is slower, because there may be millions of rows.
                for part in [r#"{"key":"#, &key, r#","record":"#, &record, "}\n"] {
                    lines.push_str(part);
                }
            }
            let has_room = print(lines.trim_end()).map_err(|why| why.to_string())?;
            let from = found.state.unwrap_or_default();
            folded += from.folded;
            if !found.more || !has_room {
                report(as_of, Found { folded, ..from });
                return Ok(String::new());
            }
            // Pin the next page to this page's position, so that all records come from one consistent state.
            let as_of = Some(Moment { at: Some(At::Position(from.position)) });
            state = Some(Wanted { projection: projection.clone(), after: 0, as_of });
        }
    }
}

/// For an `--as-of` query, prints the position that was queried. Uses stderr, so that stdout contains only
/// JSON.
fn report(as_of: Option<Moment>, Found { position, folded }: Found) {
    if as_of.is_some() {
        let _ =
            writeln!(std::io::stderr(), "as of position {position}; {folded} events applied for this query");
    }
}
