//! `event-store acl`: shows or changes the `$acl` in a stream's metadata.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use serde_json::value::to_raw_value;
use serde_json::{Map, Value};

use super::metadata::{self, Metadata};
use super::{connect, stream_name};
use crate::auth::typos;
use crate::client::{Node, SubcommandError, print_warnings};

const KEY: &str = "$acl";

const AFTER_HELP: &str = "\
A role is a user, a group, or `$all` for every user. Each flag replaces the roles of one permission,
and the other permissions are kept. The command prints the resulting ACL as JSON.

Examples:
  event-store acl order-7
  event-store acl order-7 --read sales --read ann --write '$admins'
  event-store acl order-7 --inherit write

Exit codes:
  0    success
  254  wrong arguments
  1    anything else";

#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Acl {
    /// Stream whose ACL to show or change, which doesn't have to exist yet
    #[arg(value_parser = stream_name)]
    stream: String,
    /// Role that may read the stream (`$r`); can be repeated
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    read: Vec<String>,
    /// Role that may append to the stream (`$w`); can be repeated
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    write: Vec<String>,
    /// Role that may delete the stream (`$d`); can be repeated
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    delete: Vec<String>,
    /// Role that may read the metadata (`$mr`); can be repeated
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    read_metadata: Vec<String>,
    /// Role that may write the metadata, including this ACL (`$mw`); can be repeated
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    write_metadata: Vec<String>,
    /// Remove a permission from the ACL, so that the defaults in `$settings` apply; can be repeated
    #[arg(long, value_name = "PERMISSION")]
    inherit: Vec<Permission>,
    /// Start from an empty ACL instead of the current one
    #[arg(long, conflicts_with = "inherit")]
    reset: bool,
    #[command(flatten)]
    node: Node,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Permission {
    Read,
    Write,
    Delete,
    ReadMetadata,
    WriteMetadata,
}

impl Acl {
    pub(crate) async fn run(self) -> Result<String, SubcommandError> {
        // Reject a wildcard such as `order-*`. `event-store read` accepts wildcards, but an ACL would only
        // protect a stream with that literal name.
        if self.stream.ends_with('*') {
            return Err(SubcommandError::usage(format!(
                "`{}` is a pattern, but an ACL applies to one stream; use `$streamPrefixAcls` in `$settings` instead",
                self.stream
            )));
        }
        for (permission, field, roles) in self.fields() {
            if !roles.is_empty() && self.inherit.contains(&permission) {
                return Err(SubcommandError::usage(format!(
                    "`{field}` can't be both set and inherited; remove one of the flags"
                )));
            }
            print_warnings(roles.iter().map(String::as_str).filter_map(typos::in_role));
        }
        let mut client = connect(&self.node).await?;
        metadata::edit(&mut client, &self.stream, |metadata| self.apply(metadata)).await
    }

    /// Each permission, with its field in an ACL and the roles that the flags give it.
    fn fields(&self) -> [(Permission, &'static str, &[String]); 5] {
        [
            (Permission::Read, "$r", &self.read),
            (Permission::Write, "$w", &self.write),
            (Permission::Delete, "$d", &self.delete),
            (Permission::ReadMetadata, "$mr", &self.read_metadata),
            (Permission::WriteMetadata, "$mw", &self.write_metadata),
        ]
    }

    /// Applies the flags to the metadata, and returns the resulting ACL as JSON.
    fn apply(&self, metadata: &mut Metadata) -> Result<String, SubcommandError> {
        if self.reset {
            metadata.remove(KEY);
        }
        let json = metadata.get(KEY).map_or("null", |acl| acl.get());
        let current: Option<Map<String, Value>> = serde_json::from_str(json)
            .map_err(|_| format!("`{}` has the invalid ACL {json}; replace it with --reset", self.stream))?;
        let current = current.unwrap_or_default();

        let mut acl = current.clone();
        for (permission, field, roles) in self.fields() {
            if self.inherit.contains(&permission) {
                acl.shift_remove(field);
            } else if !roles.is_empty() {
                acl.insert(field.to_owned(), roles.into());
            }
        }
        // Leave an unchanged ACL as it is. Serializing it again could change its formatting, and merely
        // showing the ACL would then write the metadata.
        if acl != current {
            metadata.insert(KEY.to_owned(), to_raw_value(&acl).expect("an ACL is JSON"));
        }
        Ok(Value::Object(acl).to_string())
    }
}
