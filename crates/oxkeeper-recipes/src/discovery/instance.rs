//! A service instance and its JSON form, which matches Curator's byte for byte, except for
//! fractional numbers and control characters.

use crate::address;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};
use uuid::Uuid;

/// The address and metadata of one instance of a service.
///
/// ```
/// use oxkeeper_recipes::{ServiceInstance, ServiceType, UriSpec};
///
/// let web: ServiceInstance<()> = ServiceInstance {
///     address: Some("10.0.0.7".to_string()),
///     port: Some(8080),
///     service_type: ServiceType::Permanent,
///     uri_spec: Some("{scheme}://{address}:{port}/{name}".parse::<UriSpec>().unwrap()),
///     ..ServiceInstance::new("web")
/// };
/// assert_eq!(web.uri(), "http://10.0.0.7:8080/web");
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceInstance<T> {
    /// The service name, shared by all its instances.
    pub name: String,
    /// The unique instance id.
    pub id: String,
    /// A host name or IP address (default: this host's address).
    pub address: Option<String>,
    /// The plaintext port.
    pub port: Option<i32>,
    /// The TLS port.
    pub ssl_port: Option<i32>,
    /// Application-defined data.
    pub payload: Option<T>,
    /// The registration time, in milliseconds since the Unix epoch.
    pub registration_time_utc: i64,
    /// How long it stays registered.
    pub service_type: ServiceType,
    /// The template for [`ServiceInstance::uri`].
    pub uri_spec: Option<UriSpec>,
    /// Providers skip disabled instances. Stored only with
    /// [`ServiceDiscovery::writing_enabled`](super::ServiceDiscovery::writing_enabled), and true if
    /// absent.
    pub enabled: bool,
}

/// How long an instance stays registered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ServiceType {
    /// Until its session ends.
    #[default]
    Dynamic,
    /// Until it is unregistered.
    Static,
    /// Until it is unregistered.
    Permanent,
    /// Like [`ServiceType::Dynamic`], with a sequence number appended to the node name.
    DynamicSequential,
}

/// A URI template with `{variables}`.
///
/// `{scheme}` is `https` if the instance has an `ssl_port`, otherwise `http`. The other variables
/// are `{name}`, `{id}`, `{address}`, `{port}`, `{ssl-port}`, `{registration-time-utc}` and
/// `{service-type}`. `{[}` and `{]}` produce literal braces.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UriSpec {
    /// The parts, in order.
    pub parts: Vec<UriPart>,
}

/// A piece of a [`UriSpec`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UriPart {
    /// Text, or the name of a variable.
    pub value: String,
    /// Whether `value` names a variable.
    pub variable: bool,
}

/// The braces of a [`UriSpec`] do not match.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("'{text}': unmatched brace at byte {at}; expected text with {{variables}}")]
pub struct UriSpecError {
    /// The template.
    pub text: String,
    /// The byte offset of the unmatched brace.
    pub at: usize,
}

impl<T> ServiceInstance<T> {
    /// A dynamic instance with a random id, this host's address and the current time.
    pub fn new(name: &str) -> ServiceInstance<T> {
        let address = String::from_utf8(address::local())
            .ok()
            .filter(|address| !address.is_empty());
        // A clock before 1970 is wrong anyway.
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();

        ServiceInstance {
            name: name.to_string(),
            id: Uuid::new_v4().to_string(),
            address,
            port: None,
            ssl_port: None,
            payload: None,
            registration_time_utc: now.as_millis() as i64,
            service_type: ServiceType::Dynamic,
            uri_spec: None,
            enabled: true,
        }
    }

    /// Expands `uri_spec`, or returns an empty string if there is none.
    pub fn uri(&self) -> String {
        self.uri_with(&[])
    }

    /// Like [`ServiceInstance::uri`], with extra variables that override the built-in ones.
    pub fn uri_with(&self, variables: &[(&str, &str)]) -> String {
        let value = |part: &UriPart| match part.variable {
            false => part.value.clone(),
            true => {
                let own = variables.iter().find(|(name, _)| *name == part.value);
                own.map_or_else(
                    || self.variable(&part.value),
                    |(_, value)| value.to_string(),
                )
            }
        };

        self.uri_spec
            .iter()
            .flat_map(|spec| &spec.parts)
            .map(value)
            .collect()
    }

    /// Empty for an unknown variable.
    fn variable(&self, name: &str) -> String {
        let number =
            |number: Option<i32>| number.map(|number| number.to_string()).unwrap_or_default();
        match name {
            "scheme" if self.ssl_port.is_some() => "https".to_string(),
            "scheme" => "http".to_string(),
            "name" => self.name.clone(),
            "id" => self.id.clone(),
            "address" => self.address.clone().unwrap_or_default(),
            "port" => number(self.port),
            "ssl-port" => number(self.ssl_port),
            "registration-time-utc" => self.registration_time_utc.to_string(),
            "service-type" => self.service_type.lower_case().to_string(),
            "[" => "{".to_string(),
            "]" => "}".to_string(),
            _ => String::new(),
        }
    }
}

impl ServiceType {
    fn lower_case(self) -> &'static str {
        match self {
            ServiceType::Dynamic => "dynamic",
            ServiceType::Static => "static",
            ServiceType::Permanent => "permanent",
            ServiceType::DynamicSequential => "dynamic_sequential",
        }
    }

    /// Whether the instance is removed when its session ends.
    pub fn is_dynamic(self) -> bool {
        matches!(self, ServiceType::Dynamic | ServiceType::DynamicSequential)
    }
}

impl FromStr for UriSpec {
    type Err = UriSpecError;

    fn from_str(text: &str) -> Result<UriSpec, UriSpecError> {
        let error = |at| UriSpecError {
            text: text.to_string(),
            at,
        };

        let mut parts = Vec::new();
        let mut at = 0;
        let mut open = None;
        for (brace, _) in text.match_indices(['{', '}']).chain([(text.len(), "")]) {
            let variable = open.is_some();
            let piece = &text[at..brace];
            if !piece.is_empty() {
                let value = if variable { piece.trim() } else { piece }.to_string();
                parts.push(UriPart { value, variable });
            }

            match (text[brace..].chars().next(), open) {
                (Some('{'), None) => open = Some(brace),
                (Some('}'), Some(_)) => open = None,
                (None, None) => return Ok(UriSpec { parts }),
                (None, Some(at)) => return Err(error(at)),
                _ => return Err(error(brace)),
            }
            at = brace + 1;
        }

        Ok(UriSpec { parts })
    }
}

/// Serializes instances.
#[derive(Clone, Debug, Default)]
pub(crate) struct Codec {
    /// The Java class name of the payload.
    pub payload_class: Option<String>,
    pub writes_enabled: bool,
}

/// The fields are in Curator's order.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Written<'a> {
    name: &'a str,
    id: &'a str,
    address: Option<&'a str>,
    port: Option<i32>,
    ssl_port: Option<i32>,
    payload: Option<&'a RawValue>,
    #[serde(rename = "registrationTimeUTC")]
    registration_time_utc: i64,
    service_type: ServiceType,
    uri_spec: Option<&'a UriSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enabled: Option<bool>,
}

/// A missing field reads as null, except for the required ones.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Read {
    name: String,
    id: String,
    address: Option<String>,
    port: Option<i32>,
    ssl_port: Option<i32>,
    payload: Option<Box<RawValue>>,
    #[serde(rename = "registrationTimeUTC", default)]
    registration_time_utc: i64,
    service_type: Option<ServiceType>,
    uri_spec: Option<UriSpec>,
    enabled: Option<bool>,
}

impl Codec {
    pub(crate) fn write<T: Serialize>(
        &self,
        instance: &ServiceInstance<T>,
    ) -> Result<Vec<u8>, serde_json::Error> {
        let payload = instance
            .payload
            .as_ref()
            .map(|payload| self.write_payload(payload))
            .transpose()?;

        serde_json::to_vec(&Written {
            name: &instance.name,
            id: &instance.id,
            address: instance.address.as_deref(),
            port: instance.port,
            ssl_port: instance.ssl_port,
            payload: payload.as_deref(),
            registration_time_utc: instance.registration_time_utc,
            service_type: instance.service_type,
            uri_spec: instance.uri_spec.as_ref(),
            enabled: self.writes_enabled.then_some(instance.enabled),
        })
    }

    /// An object has its class name as its first member. Any other value follows the class name in
    /// an array (Jackson's `JsonTypeInfo.Id.CLASS`).
    fn write_payload<T: Serialize>(&self, payload: &T) -> Result<Box<RawValue>, serde_json::Error> {
        let text = serde_json::to_string(payload)?;
        let Some(class) = self.payload_class.as_ref().filter(|_| text != "null") else {
            return RawValue::from_string(text);
        };

        let class = serde_json::to_string(class)?;
        RawValue::from_string(match text.strip_prefix('{') {
            Some("}") => format!("{{\"@class\":{class}}}"),
            Some(members) => format!("{{\"@class\":{class},{members}"),
            None => format!("[{class},{text}]"),
        })
    }

    /// Unknown members are ignored.
    pub(crate) fn read<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<ServiceInstance<T>, serde_json::Error> {
        let read: Read = serde_json::from_slice(bytes)?;
        let payload = read
            .payload
            .map(|payload| self.read_payload(payload.get()))
            .transpose()?;

        Ok(ServiceInstance {
            name: read.name,
            id: read.id,
            address: read.address,
            port: read.port,
            ssl_port: read.ssl_port,
            payload,
            registration_time_utc: read.registration_time_utc,
            service_type: read.service_type.unwrap_or_default(),
            uri_spec: read.uri_spec,
            enabled: read.enabled.unwrap_or(true),
        })
    }

    fn read_payload<T: DeserializeOwned>(&self, text: &str) -> Result<T, serde_json::Error> {
        if self.payload_class.is_none() {
            return serde_json::from_str(text);
        }

        serde_json::from_value(match serde_json::from_str(text)? {
            Value::Object(mut members) => {
                members.remove("@class");
                Value::Object(members)
            }
            Value::Array(mut pair) if pair.len() == 2 && pair[0].is_string() => pair.remove(1),
            value => value,
        })
    }
}

#[cfg(test)]
mod tests;
