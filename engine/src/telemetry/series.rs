//! Converts OpenTelemetry's `MetricsData` to Prometheus series.
//!
//! One invalid line makes Prometheus discard a whole scrape, so all names are sanitized and duplicates are merged.

use std::collections::BTreeMap;

use metadata::cluster_name::base64_url;

use super::protobuf::{FieldValue, Fields, MalformedMessage};
use super::subscriptions::{ClientInstance, ClientSubscription};

/// The memory limit for one client's series. About 5,000 typical series fit.
pub(super) const INSTANCE_BYTES_MAX: usize = 1024 * 1024;

/// The maximum number of attributes in one data point.
pub(super) const ATTRIBUTES_MAX: usize = 16;

/// The longest metric name, attribute name or attribute value. Any topic name fits.
pub(super) const TEXT_BYTES_MAX: usize = 256;

/// The prefix of all client metric names. It keeps clients from imitating the broker's own metrics.
const PREFIX: &str = "kafka_client_";

/// Labels that have a special meaning in Prometheus.
const RESERVED_LABELS: [&str; 4] = ["job", "instance", "le", "quantile"];

/// Field numbers in OpenTelemetry's `metrics.proto`, `resource.proto` and `common.proto`.
mod field {
    pub(super) const RESOURCE_METRICS: u64 = 1;
    pub(super) const RESOURCE: u64 = 1;
    pub(super) const RESOURCE_ATTRIBUTES: u64 = 1;
    pub(super) const SCOPE_METRICS: u64 = 2;
    pub(super) const METRICS: u64 = 2;
    pub(super) const NAME: u64 = 1;
    pub(super) const GAUGE: u64 = 5;
    pub(super) const SUM: u64 = 7;
    pub(super) const DATA_POINTS: u64 = 1;
    pub(super) const TEMPORALITY: u64 = 2;
    pub(super) const IS_MONOTONIC: u64 = 3;
    pub(super) const AS_DOUBLE: u64 = 4;
    pub(super) const AS_INT: u64 = 6;
    pub(super) const POINT_ATTRIBUTES: u64 = 7;
    pub(super) const KEY: u64 = 1;
    pub(super) const VALUE: u64 = 2;
    pub(super) const STRING_VALUE: u64 = 1;
    pub(super) const BOOL_VALUE: u64 = 2;
    pub(super) const INT_VALUE: u64 = 3;
    pub(super) const DOUBLE_VALUE: u64 = 4;
}

const TEMPORALITY_CUMULATIVE: u64 = 2;

type Labels = BTreeMap<String, String>;

/// The latest value of one client metric.
#[derive(Clone, PartialEq, Debug)]
pub struct Series {
    /// A valid Prometheus metric name. The name of a counter ends with `_total`.
    pub name: Box<str>,
    /// The escaped labels, without braces.
    pub labels: Box<str>,
    /// A finite value.
    pub value: f64,
}

/// The series of one push.
#[derive(Debug)]
pub(super) struct ConvertedPush {
    pub(super) series: Vec<Series>,
    /// The memory that `series` uses.
    pub(super) bytes: usize,
    /// The number of items that were dropped: data points that exceed a limit, and metrics of unsupported types.
    pub(super) dropped: u64,
}

/// Converts the metrics that `subscription` includes.
pub(super) fn convert(
    payload: &[u8],
    client: &ClientInstance,
    subscription: &ClientSubscription,
) -> Result<ConvertedPush, MalformedMessage> {
    let mut converter = Converter { client, subscription, values: BTreeMap::new(), bytes: 0, dropped: 0 };
    let first = Fields(payload).bytes(field::RESOURCE_METRICS)?.unwrap_or_default();
    converter.add_info(Fields(first).bytes(field::RESOURCE)?.unwrap_or_default())?;
    let mut resources = Fields(payload);
    while let Some(mut scopes) = resources.bytes(field::RESOURCE_METRICS)?.map(Fields) {
        while let Some(mut metrics) = scopes.bytes(field::SCOPE_METRICS)?.map(Fields) {
            while let Some(metric) = metrics.bytes(field::METRICS)? {
                converter.add_metric(metric)?;
            }
        }
    }
    let Converter { values, bytes, dropped, .. } = converter;
    let series = values.into_iter().map(|((name, labels), value)| Series { name, labels, value }).collect();
    Ok(ConvertedPush { series, bytes, dropped })
}

struct Converter<'a> {
    client: &'a ClientInstance,
    subscription: &'a ClientSubscription,
    /// Values by name and labels.
    values: BTreeMap<(Box<str>, Box<str>), f64>,
    bytes: usize,
    dropped: u64,
}

impl Converter<'_> {
    /// Adds the `kafka_client_info` series, whose labels describe the client, so that the client's other series need
    /// not repeat those labels.
    fn add_info(&mut self, resource: &[u8]) -> Result<(), MalformedMessage> {
        let mut labels = attributes(resource, field::RESOURCE_ATTRIBUTES)?.unwrap_or_default();
        let (name, version) = self.client.software_name_and_version();
        labels.insert("client_software_name".to_owned(), name.to_owned());
        labels.insert("client_software_version".to_owned(), version.to_owned());
        self.add(&format!("{PREFIX}info"), labels, 1.0);
        Ok(())
    }

    fn add_metric(&mut self, metric: &[u8]) -> Result<(), MalformedMessage> {
        let name = Fields(metric).string(field::NAME)?;
        if !self.subscription.includes(name) {
            return Ok(());
        }
        let data = Fields(metric).bytes(field::GAUGE)?.or(Fields(metric).bytes(field::SUM)?);
        let Some(data) = data.filter(|_| name.len() <= TEXT_BYTES_MAX) else {
            self.dropped += 1;
            return Ok(());
        };
        let is_counter = Fields(data).integer(field::IS_MONOTONIC)? != 0
            && Fields(data).integer(field::TEMPORALITY)? == TEMPORALITY_CUMULATIVE;
        let name = metric_name(name, is_counter);
        let mut points = Fields(data);
        while let Some(point) = points.bytes(field::DATA_POINTS)? {
            // Skip values that are not finite. The Java client reports NaN for an average or maximum that has no
            // samples.
            let Some(value) = point_value(point)?.filter(|value| value.is_finite()) else { continue };
            match attributes(point, field::POINT_ATTRIBUTES)? {
                Some(labels) if self.bytes < INSTANCE_BYTES_MAX => self.add(&name, labels, value),
                _ => self.dropped += 1,
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &str, mut labels: Labels, value: f64) {
        labels.insert("client_id".to_owned(), format!("{:.TEXT_BYTES_MAX$}", self.client.client_id));
        labels.insert("client_instance_id".to_owned(), base64_url(self.client.id));
        // Omit labels with an empty value, because Prometheus treats them as absent.
        let present = labels.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> =
            present.map(|(name, value)| format!("{name}=\"{}\"", escape_label(value))).collect();
        let labels = pairs.join(",");
        // Duplicate series also count towards the memory limit, which thereby bounds the time needed to convert a
        // push.
        self.bytes += size_of::<Series>() + name.len() + labels.len();
        self.values.insert((name.into(), labels.into()), value);
    }
}

fn point_value(point: &[u8]) -> Result<Option<f64>, MalformedMessage> {
    let mut fields = Fields(point);
    while let Some(next) = fields.read()? {
        match next {
            (field::AS_DOUBLE, FieldValue::Fixed64(bits)) => return Ok(Some(f64::from_bits(bits))),
            (field::AS_INT, FieldValue::Fixed64(bits)) => return Ok(Some(bits.cast_signed() as f64)),
            _ => {}
        }
    }
    Ok(None)
}

/// Reads the attributes in field `number`. Returns `None` if they exceed a limit, since truncation could merge series.
fn attributes(message: &[u8], number: u64) -> Result<Option<Labels>, MalformedMessage> {
    let (mut fields, mut labels) = (Fields(message), Labels::new());
    while let Some(pair) = fields.bytes(number)? {
        let key = Fields(pair).string(field::KEY)?;
        let value = attribute_text(Fields(pair).bytes(field::VALUE)?.unwrap_or_default())?;
        if labels.len() == ATTRIBUTES_MAX || key.len().max(value.len()) > TEXT_BYTES_MAX {
            return Ok(None);
        }
        labels.insert(label_name(key), value);
    }
    Ok(Some(labels))
}

fn attribute_text(value: &[u8]) -> Result<String, MalformedMessage> {
    Ok(match Fields(value).read()? {
        Some((field::BOOL_VALUE, FieldValue::Varint(flag))) => (flag != 0).to_string(),
        Some((field::INT_VALUE, FieldValue::Varint(number))) => number.cast_signed().to_string(),
        Some((field::DOUBLE_VALUE, FieldValue::Fixed64(bits))) => f64::from_bits(bits).to_string(),
        _ => Fields(value).string(field::STRING_VALUE)?.to_owned(),
    })
}

fn metric_name(name: &str, is_counter: bool) -> String {
    let name = sanitize(name.strip_prefix("org.apache.kafka.").unwrap_or(name));
    let suffix = if is_counter && !name.ends_with("_total") { "_total" } else { "" };
    format!("{PREFIX}{name}{suffix}")
}

fn label_name(key: &str) -> String {
    let name = sanitize(key);
    let is_usable = name.starts_with(|c: char| c.is_ascii_alphabetic()) && !RESERVED_LABELS.contains(&&*name);
    if is_usable { name } else { format!("exported_{name}") }
}

fn sanitize(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

/// Escapes a label value for the Prometheus text format.
#[must_use]
pub fn escape_label(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
