//! Encodes a request from its schema, with one field enlarged.

use wire::codec::Shape;
use wire::sample::{FieldSchema, Schema};
use wire::{ApiKey, RequestHeader, Writer};

use crate::apis::Api;
use crate::broker::{Broker, name};
use crate::values::{FieldValue, Identifier, value_of};

/// The contents of an enlarged field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Filling {
    /// A string that repeats this text.
    Text(&'static str),
    /// Distinct elements, in a request whose topics, groups and transactions do not exist.
    Unknown,
    /// Copies of one element, which names the largest topic, group or transaction.
    Repeated,
    /// Distinct elements, which name existing objects until there are no more.
    Distinct,
}

/// One way to enlarge one field.
#[derive(Clone, Copy)]
pub(crate) struct Enlargement<'a> {
    pub(crate) path: &'a str,
    pub(crate) filling: Filling,
    /// The number of bytes or elements.
    pub(crate) length: usize,
}

impl Enlargement<'_> {
    /// Matches no field, and therefore gives an ordinary request.
    pub(crate) const NONE: Self = Self { path: "", filling: Filling::Repeated, length: 1 };
}

/// Returns a request's header and body.
pub(crate) fn encode(broker: &Broker, api: &Api, shape: Shape, enlargement: Enlargement<'_>) -> Vec<u8> {
    let header = RequestHeader {
        api_key: api.key,
        api_version: shape.version,
        correlation_id: 0,
        client_id: Some("sim".into()),
    };
    let mut encoder = RequestEncoder {
        broker,
        key: api.key,
        shape,
        enlargement,
        frame: Vec::new(),
        identifiers: Vec::new(),
    };

    encoder.write(|writer| header.encode(writer));
    encoder.value(&(api.schema)(shape), "", &[]);
    encoder.frame
}

struct RequestEncoder<'a> {
    broker: &'a Broker,
    key: ApiKey,
    shape: Shape,
    enlargement: Enlargement<'a>,
    frame: Vec<u8>,
    /// The position and size of each identifier in the frame.
    identifiers: Vec<(Identifier, usize, usize)>,
}

impl RequestEncoder<'_> {
    fn write(&mut self, encode: impl FnOnce(&mut Writer)) {
        let mut writer = Writer::new();
        encode(&mut writer);
        self.frame.extend_from_slice(writer.head());
    }

    fn contains_enlarged_field(&self, path: &str) -> bool {
        self.enlargement
            .path
            .strip_prefix(path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    }

    fn value(&mut self, schema: &Schema, path: &str, default: &[u8]) {
        let value = value_of(self.key, self.shape, path);
        let is_needed = self.contains_enlarged_field(path);

        match (schema, value) {
            (Schema::Fixed(size), Some(FieldValue::Id(id))) => self.identifier(id, *size),
            (Schema::Fixed(size), Some(FieldValue::Number(number))) => {
                self.frame.extend_from_slice(&number.to_be_bytes()[8 - size..])
            }
            (Schema::Fixed(size), _) if default.is_empty() => self.identifier(Identifier::Index, *size),
            (Schema::Fixed(_), _) => self.frame.extend_from_slice(default),

            (Schema::String | Schema::Bytes, _) => self.string(schema, path, value),

            (Schema::Nullable(inner), None) if !is_needed => self.prefix(inner, None),
            (Schema::Nullable(inner), _) => {
                if matches!(**inner, Schema::Struct(_)) {
                    self.prefix(inner, Some(1));
                }
                self.value(inner, path, &[]);
            }

            (Schema::Array(_), Some(FieldValue::EmptyArray)) if !is_needed => self.prefix(schema, Some(0)),
            (Schema::Array(element), _) => {
                let length = if path == self.enlargement.path { self.enlargement.length } else { 1 };
                self.prefix(schema, Some(length));
                self.elements(element, path, length);
            }

            (Schema::Struct(fields), _) => self.fields(fields, path),
        }
    }

    /// Writes a length, or the marker of a nullable struct. `None` is null.
    fn prefix(&mut self, schema: &Schema, length: Option<usize>) {
        let shape = self.shape;
        self.write(|writer| match schema {
            Schema::Struct(_) => writer.u8(if length.is_some() { 1 } else { 0xff }),
            Schema::String if !shape.flexible => writer.i16(length.map_or(-1, |length| length as i16)),
            _ => writer.count(length, shape),
        });
    }

    fn string(&mut self, schema: &Schema, path: &str, value: Option<FieldValue>) {
        let bytes = match (self.enlargement.filling, value) {
            (Filling::Text(text), _) if path == self.enlargement.path => {
                text.as_bytes().repeat(self.enlargement.length / text.len())
            }
            (_, Some(FieldValue::Text(text))) => text.as_bytes().to_vec(),
            (_, Some(FieldValue::GroupLeader)) => self.broker.group_leader.as_bytes().to_vec(),
            (_, Some(FieldValue::RecordBatch)) => sim_machine::script::batch(7, 1),
            _ => {
                let id = if let Some(FieldValue::Id(id)) = value { id } else { Identifier::NewName };
                let size = name(0).len();
                self.prefix(schema, Some(size));
                return self.identifier(id, size);
            }
        };

        self.prefix(schema, Some(bytes.len()));
        self.frame.extend_from_slice(&bytes);
    }

    fn fields(&mut self, fields: &[FieldSchema], path: &str) {
        let mut tagged = None;
        for field in fields {
            let path = format!("{path}.{}", field.name);
            match field.tag {
                None => self.value(&field.schema, &path, &field.default),
                Some(tag) if self.contains_enlarged_field(&path) => tagged = Some((tag, field, path)),
                Some(_) => {}
            }
        }

        if self.shape.flexible {
            self.frame.push(u8::from(tagged.is_some()));
        }
        if let Some((tag, field, path)) = tagged {
            let start = self.frame.len();
            self.value(&field.schema, &path, &field.default);
            let value = self.frame.split_off(start);
            self.write(|writer| writer.tag(tag, |writer| writer.raw(&value)));
        }
    }

    /// Encodes one element, copies it, and replaces the identifiers in the copies. Encoding every element from the
    /// schema would take longer than the broker needs to serve the request.
    fn elements(&mut self, schema: &Schema, path: &str, length: usize) {
        let (start, first_identifier) = (self.frame.len(), self.identifiers.len());
        self.value(schema, &format!("{path}[]"), &[]);
        let identifiers = self.identifiers.split_off(first_identifier);

        let stride = self.frame.len() - start;
        let end = start + stride * length;
        self.frame.reserve(end - start);
        while self.frame.len() < end {
            let copied = (self.frame.len() - start).min(end - self.frame.len());
            self.frame.extend_from_within(start..start + copied);
        }

        if self.enlargement.filling != Filling::Repeated {
            for &(id, at, size) in &identifiers {
                (1..length).for_each(|index| self.set_identifier(id, at + index * stride, size, index));
            }
        }

        // An enclosing array keeps these indexes, because most topics have only partition 0.
        self.identifiers.extend(identifiers.into_iter().filter(|(id, ..)| *id != Identifier::Index));
    }

    fn identifier(&mut self, id: Identifier, size: usize) {
        let at = self.frame.len();
        self.frame.resize(at + size, 0);
        self.identifiers.push((id, at, size));
        self.set_identifier(id, at, size, 0);
    }

    fn set_identifier(&mut self, id: Identifier, at: usize, size: usize, index: usize) {
        let is_new = id == Identifier::NewName || self.enlargement.filling == Filling::Unknown;
        let number = if is_new { self.broker.first_unused_number + index } else { index };

        let place = &mut self.frame[at..at + size];
        match id {
            Identifier::Name | Identifier::NewName => place.copy_from_slice(name(number).as_bytes()),
            Identifier::TopicId => place.copy_from_slice(self.broker.topic_id(number).as_bytes()),
            Identifier::ProducerId => place.copy_from_slice(&self.broker.producer_id(number).to_be_bytes()),
            Identifier::Index => place.copy_from_slice(&(index as u128).to_be_bytes()[16 - size..]),
        }
    }
}
