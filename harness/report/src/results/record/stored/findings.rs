//! Serializes the findings in `results.json`. For compatibility with earlier releases, some JSON keys differ
//! from the field names of [`Finding`].

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Finding, Kind, Severity, Source, Synopsis};

#[derive(Serialize, Deserialize)]
#[serde(remote = "Finding", expecting = "a finding")]
struct Keys {
    #[serde(rename = "name")]
    signature: String,
    kind: Kind,
    #[serde(skip)]
    source: Source,
    #[serde(skip)]
    check: Option<usize>,
    #[serde(skip)]
    is_cycle: bool,
    #[serde(skip)]
    downgraded_to: Option<Severity>,
    sentence: String,
    #[serde(rename = "at_s", default, serialize_with = "to_seconds", deserialize_with = "from_seconds")]
    at_millis: Option<u64>,
    #[serde(default)]
    nodes: Vec<String>,
    #[serde(default)]
    ops: Vec<u64>,
    #[serde(default)]
    faults: Vec<String>,
    #[serde(default)]
    fault_ids: Vec<usize>,
    synopsis: Option<Synopsis>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    story: Option<Box<checker::Story>>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    evidence: String,
    #[serde(rename = "former_names", default, skip_serializing_if = "Vec::is_empty")]
    former_signatures: Vec<String>,
    #[serde(skip)]
    checker: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_timeout: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    precondition: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored(#[serde(with = "Keys")] Finding);

pub(in crate::results::record) fn serialize<S: Serializer>(
    findings: &[Finding],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    // Always write a synopsis, generating the default if necessary, so that scripts can rely on the key.
    let complete = |finding: &Finding| Finding { synopsis: Some(finding.synopsis()), ..finding.clone() };
    serializer.collect_seq(findings.iter().map(complete).map(Stored))
}

pub(in crate::results::record) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Finding>, D::Error> {
    let with_source =
        |Stored(finding)| Finding { source: Source::from_stored_name(&finding.signature), ..finding };
    Ok(Vec::deserialize(deserializer)?.into_iter().map(with_source).collect())
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn to_seconds<S: Serializer>(millis: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    millis.map(|millis| Duration::from_millis(millis).as_secs_f64()).serialize(serializer)
}

fn from_seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let Some(seconds) = Option::deserialize(deserializer)? else { return Ok(None) };
    let time = Duration::try_from_secs_f64(seconds).map_err(serde::de::Error::custom)?;
    Ok(u64::try_from(time.as_millis()).ok())
}
