//! Declares each setting once, as a field.

/// Declares settings that can come from flags, environment variables and files. `None` is a setting that was
/// not given.
///
/// | part of the field | defines |
/// |---|---|
/// | name | the key in files |
/// | `#[arg]` | the flag and the variable |
/// | comment | the text of `--help` |
macro_rules! option_group {
    (
        $(#[$about:meta])*
        pub struct $name:ident { $($(#[$said:meta])* pub $key:ident: Option<$type:ty>,)* }
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct $name {
            $(
                $(#[$said])*
                #[serde(
                    deserialize_with = "crate::read_setting",
                    skip_serializing_if = "Option::is_none"
                )]
                pub $key: Option<$type>,
            )*
        }

        impl $name {
            /// Names of the keys in files.
            pub(crate) const KEYS: &'static [&'static str] = &[$(stringify!($key)),*];

            /// Combines two sets of settings; those of `others` fill the gaps.
            #[must_use]
            pub fn over(self, others: Self) -> Self {
                Self { $($key: self.$key.or(others.$key)),* }
            }
        }
    };
}

pub(crate) use option_group;
