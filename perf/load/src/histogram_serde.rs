//! For `#[serde(with)]`: a histogram as Base64 of HdrHistogram's lossless V2 encoding.

use std::error::Error;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Serializer as _, V2Serializer};
use serde::{Deserialize, Deserializer, Serializer, de, ser};

/// Writes a histogram.
pub fn serialize<S: Serializer>(histogram: &Histogram<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&encode(histogram).map_err(<S::Error as ser::Error>::custom)?)
}

/// Deserializes a histogram. The result resizes automatically for larger values.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Histogram<u64>, D::Error> {
    decode(&String::deserialize(deserializer)?).map_err(de::Error::custom)
}

// Workers call `encode` and `decode` during the load, so they must be fast. They have no type parameters, so that
// they are compiled with this crate's optimisation level rather than the caller's.
fn encode(histogram: &Histogram<u64>) -> Result<String, Box<dyn Error>> {
    let mut bytes = Vec::new();
    V2Serializer::new().serialize(histogram, &mut bytes)?;
    Ok(BASE64_STANDARD.encode(bytes))
}

fn decode(text: &str) -> Result<Histogram<u64>, Box<dyn Error>> {
    let bytes = BASE64_STANDARD.decode(text)?;
    let mut histogram = crate::histogram_math::deserialize(&mut bytes.as_slice())?;
    histogram.auto(true);
    Ok(histogram)
}

/// Serializes an optional histogram in the same encoding.
pub(super) mod optional {
    use hdrhistogram::Histogram;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

    pub(crate) fn serialize<S: Serializer>(
        histogram: &Option<Histogram<u64>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        histogram
            .as_ref()
            .map(super::encode)
            .transpose()
            .map_err(<S::Error as ser::Error>::custom)?
            .serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Histogram<u64>>, D::Error> {
        Option::<String>::deserialize(deserializer)?
            .as_deref()
            .map(super::decode)
            .transpose()
            .map_err(de::Error::custom)
    }
}
