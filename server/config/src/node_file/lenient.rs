//! Lenient values in files: switches and numbers may be written as strings, as for flags (`"200"`, `"on"`),
//! and strings as numbers or switches.

use core::fmt;
use core::marker::PhantomData;
use std::path::PathBuf;

use clap::ValueEnum;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Unexpected, Visitor};
use toml::Spanned;

use super::values::read_switch;
use super::{Mode, Phase, Preset};

/// Type that a setting can have.
pub(crate) trait SettingValue: Sized {
    /// Description of the expected value, for error messages.
    const FORM: &'static str;

    fn read(text: &str) -> Option<Self>;
}

macro_rules! setting_values {
    ($($type:ty: $form:literal, $read:expr;)*) => {$(
        impl SettingValue for $type {
            const FORM: &'static str = $form;

            fn read(text: &str) -> Option<Self> {
                let read: fn(&str) -> Option<Self> = $read;
                read(text)
            }
        }
    )*};
}

setting_values! {
    bool: "true or false", |text| read_switch(text.trim());
    u32: "a whole number up to 4294967295", |text| text.trim().parse().ok();
    String: "a text in quotes", |text| Some(text.to_owned());
    PathBuf: "a path in quotes", |text| Some(text.into());
    Mode: "a mode", |text| text.parse().ok();
    Preset: "a profile", |text| text.parse().ok();
    Phase: "start, random or aligned", |text| ValueEnum::from_str(text.trim(), true).ok();
}

/// Value of a setting, parsed leniently.
pub(super) struct Lenient<T>(pub(super) T);

impl<'de, T: SettingValue> Deserialize<'de> for Lenient<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Values<T>(PhantomData<T>);

        impl<T: SettingValue> Visitor<'_> for Values<T> {
            type Value = Lenient<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(T::FORM)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Lenient<T>, E> {
                let wrong = || E::invalid_type(Unexpected::Str(text), &self);
                T::read(text).map(Lenient).ok_or_else(wrong)
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<Lenient<T>, E> {
                let wrong = || E::invalid_value(Unexpected::Signed(number), &self);
                T::read(&number.to_string()).map(Lenient).ok_or_else(wrong)
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<Lenient<T>, E> {
                let wrong = || E::invalid_value(Unexpected::Unsigned(number), &self);
                T::read(&number.to_string()).map(Lenient).ok_or_else(wrong)
            }

            fn visit_bool<E: Error>(self, is_on: bool) -> Result<Lenient<T>, E> {
                let wrong = || E::invalid_type(Unexpected::Bool(is_on), &self);
                T::read(&is_on.to_string()).map(Lenient).ok_or_else(wrong)
            }
        }

        deserializer.deserialize_any(Values(PhantomData))
    }
}

/// Deserializes a field declared with [`option_group!`](super::declare).
pub(crate) fn read_setting<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: SettingValue,
{
    Ok(Option::<Lenient<T>>::deserialize(deserializer)?.map(|Lenient(value)| value))
}

/// List of strings, each with its position in the file.
#[derive(Debug, Default)]
pub(super) struct StringList(pub(super) Vec<Spanned<String>>);

impl<'de> Deserialize<'de> for StringList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Lists;

        impl<'de> Visitor<'de> for Lists {
            type Value = StringList;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list, such as [\"10.0.0.1:7946\", \"10.0.0.2:7946\"]")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut texts: A) -> Result<StringList, A::Error> {
                let mut list = Vec::new();
                while let Some(text) = texts.next_element()? {
                    list.push(text);
                }
                Ok(StringList(list))
            }
        }

        deserializer.deserialize_seq(Lists)
    }
}
