//! Serde adapters that write durations in a replay file as strings, such as `"200us"`, `"50ms"` or `"2.5s"`.
//!
//! There is one module per field type, for use with `#[serde(with = "…")]`.

/// The serde adapter for a `u64` number of nanoseconds.
pub(crate) mod nanoseconds {
    use nemesis::Span;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
    pub(crate) fn serialize<S: Serializer>(time: &u64, to: S) -> Result<S::Ok, S::Error> {
        Span(*time).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        Ok(Span::deserialize(from)?.0)
    }
}

/// The serde adapter for a `Duration`.
pub(crate) mod duration {
    use std::time::Duration;

    use serde::{Deserializer, Serializer};

    use super::nanoseconds;

    pub(crate) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
        nanoseconds::serialize(&u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        Ok(Duration::from_nanos(nanoseconds::deserialize(from)?))
    }
}

/// The serde adapter for a minimum and a maximum duration, such as `["300ms", "600ms"]`.
pub(crate) mod pair {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Written(#[serde(with = "super::duration")] Duration);

    pub(crate) fn serialize<S: Serializer>(times: &(Duration, Duration), to: S) -> Result<S::Ok, S::Error> {
        [Written(times.0), Written(times.1)].serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<(Duration, Duration), D::Error> {
        let [Written(min), Written(max)] = Deserialize::deserialize(from)?;
        Ok((min, max))
    }
}
