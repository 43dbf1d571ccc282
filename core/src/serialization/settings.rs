//! Custom `serde` forms for fields of [`Config`](crate::Config): zones, the keyring, networks and optional settings.

use alloc::format;
use alloc::string::String;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::identity::Zone;

/// Serializes a zone as `#` and 16 hexadecimal digits, because a `Zone` stores only the hash of its name.
/// Deserialization accepts either that form or a name.
impl Serialize for Zone {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&format!("#{:016x}", Self::code(Some(*self))))
    }
}

impl<'de> Deserialize<'de> for Zone {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let text = String::deserialize(input)?;
        if text.is_empty() {
            return Err(D::Error::custom("a zone needs a name: leave the field out for no zone"));
        }
        let digits = text.strip_prefix('#').filter(|digits| digits.len() == 16);
        let code = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        Ok(code.and_then(Self::from_code).unwrap_or_else(|| Self::named(&text)))
    }
}

/// Serializes a keyring as `"none"` or `"redacted"`, and never writes the keys.
///
/// Deserializing `"redacted"` is an error. Otherwise, saving and loading the settings of an encrypted member would
/// silently disable its encryption.
pub(crate) mod keyring {
    use super::{Deserialize, Deserializer, Serializer, String};
    use crate::wire::keyring::Keyring;

    const NO_KEYS: &str = "none";

    pub(crate) fn serialize<S: Serializer>(keyring: &Keyring, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(if *keyring == Keyring::new() { NO_KEYS } else { "redacted" })
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Keyring, D::Error> {
        match String::deserialize(input) {
            Ok(text) if text == NO_KEYS => Ok(Keyring::new()),
            // The message does not quote the value, which may be a key.
            _ => Err(serde::de::Error::custom(
                "keys are not part of serialised settings: remove the field `keyring`, \
                 and install the keys in `Config::keyring` after loading",
            )),
        }
    }
}

/// The allowed networks, as a list of texts such as `10.0.0.0/8`.
pub(crate) mod networks {
    use alloc::string::ToString as _;
    use alloc::vec::Vec;

    use ipnet::IpNet;

    use super::{Deserialize, Deserializer, Serialize, Serializer, String, format};

    pub(crate) fn serialize<S: Serializer>(
        networks: &Option<Vec<IpNet>>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        let to_texts = |list: &Vec<IpNet>| Vec::from_iter(list.iter().map(IpNet::to_string));
        networks.as_ref().map(to_texts).serialize(out)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        input: D,
    ) -> Result<Option<Vec<IpNet>>, D::Error> {
        let parse = |text: &String| {
            text.parse().map_err(|_| {
                let message = format!("{text:?} is not a network such as \"10.0.0.0/8\"");
                serde::de::Error::custom(message)
            })
        };
        let texts = Option::<Vec<String>>::deserialize(input)?;
        texts.map(|texts| texts.iter().map(parse).collect()).transpose()
    }
}

/// Serializes a setting that is enabled by default, and that `"off"` or null disables.
///
/// `None` needs an explicit word, because TOML has no null and an omitted field takes its default.
pub(crate) mod or_off {
    use core::fmt;
    use core::marker::PhantomData;

    use serde::de::value::{MapAccessDeserializer, StrDeserializer};
    use serde::de::{self, MapAccess, Visitor};

    use super::{Deserialize, Deserializer, Serialize, Serializer};

    const OFF: &str = "off";

    pub(crate) fn serialize<T: Serialize, S: Serializer>(
        setting: &Option<T>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        match setting {
            _ if !out.is_human_readable() => setting.serialize(out),
            Some(value) => value.serialize(out),
            None => out.serialize_str(OFF),
        }
    }

    pub(crate) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        input: D,
    ) -> Result<Option<T>, D::Error> {
        match input.is_human_readable() {
            true => input.deserialize_any(SettingVisitor(PhantomData)),
            false => Option::deserialize(input),
        }
    }

    struct SettingVisitor<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for SettingVisitor<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("\"off\" or a value; a duration needs a unit, as in \"30s\"")
        }

        fn visit_unit<E: de::Error>(self) -> Result<Option<T>, E> {
            Ok(None)
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<T>, E> {
            (text != OFF).then(|| T::deserialize(StrDeserializer::new(text))).transpose()
        }

        fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Option<T>, A::Error> {
            T::deserialize(MapAccessDeserializer::new(fields)).map(Some)
        }
    }
}
