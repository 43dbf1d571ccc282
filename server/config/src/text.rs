//! Support for types that are stored as text.

/// Implements the conversions for `#[serde(into = "String", try_from = "String")]` by `Display` and
/// `FromStr`.
#[macro_export]
macro_rules! written_as_text {
    ($type:ty) => {
        impl From<$type> for String {
            fn from(value: $type) -> Self {
                value.to_string()
            }
        }

        impl TryFrom<String> for $type {
            type Error = <$type as core::str::FromStr>::Err;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                text.parse()
            }
        }
    };
}
