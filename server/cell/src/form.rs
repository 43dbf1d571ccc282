//! Binary encoding of structs and enums. The `form!` macro generates the encoder and the decoder from one list of
//! fields, so that the two cannot disagree.

use core::marker::PhantomData;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use rumormill::codec::{Malformed, Reader, Write as _};

pub(crate) type Read<T> = Result<T, Malformed>;

/// A binary encoding for values of type `T`.
///
/// Most types implement this trait for themselves. Values that need a size limit are encoded through a marker type that
/// carries the limit: [`UpTo`], [`Count`] or [`List`].
pub(crate) trait Form<T = Self> {
    fn write(value: &T, out: &mut Vec<u8>);

    /// Reads a value. The error contains `what`, the name of the value.
    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<T>;
}

/// Implements [`Form`] for a struct or an enum.
///
/// List a struct's fields in the order of their bytes, each with its encoding. For an enum, also give each variant a
/// number. Never change the order of fields or the numbers of variants, because stored data depends on both.
macro_rules! form {
    (impl struct $name:ident { $($field:ident: $form:ty),+ }) => {
        form!(impl struct $name { $($field: $form,)+ });
    };
    (impl struct $name:ident { $($field:ident: $form:ty,)+ $(..$rest:expr)? }) => {
        impl $crate::form::Form for $name {
            fn write(value: &Self, out: &mut Vec<u8>) {
                $(<$form as $crate::form::Form<_>>::write(&value.$field, out);)+
            }

            fn read(
                reader: &mut rumormill::codec::Reader<'_>,
                _: &'static str,
            ) -> $crate::form::Read<Self> {
                Ok(Self {
                    $($field: <$form as $crate::form::Form<_>>::read(reader, stringify!($field))?,)+
                    $(..$rest)?
                })
            }
        }
    };
    (impl struct $name:ident($form:ty)) => {
        impl $crate::form::Form for $name {
            fn write(value: &Self, out: &mut Vec<u8>) {
                <$form as $crate::form::Form<_>>::write(&value.0, out);
            }

            fn read(
                reader: &mut rumormill::codec::Reader<'_>,
                what: &'static str,
            ) -> $crate::form::Read<Self> {
                <$form as $crate::form::Form<_>>::read(reader, what).map(Self)
            }
        }
    };
    (impl enum $name:ident { $(
        $number:literal => $variant:ident
            $(($($value:ident: $value_form:ty),+))?
            $({ $($field:ident: $field_form:ty),+ $(,)? })?
    ),+ $(,)? }) => {
        impl $crate::form::Form for $name {
            fn write(value: &Self, out: &mut Vec<u8>) {
                match value {$(
                    Self::$variant $(($($value),+))? $({ $($field),+ })? => {
                        out.push($number);
                        $($(<$value_form as $crate::form::Form<_>>::write($value, out);)+)?
                        $($(<$field_form as $crate::form::Form<_>>::write($field, out);)+)?
                    }
                )+}
            }

            fn read(
                reader: &mut rumormill::codec::Reader<'_>,
                what: &'static str,
            ) -> $crate::form::Read<Self> {
                Ok(match reader.u8(what)? {
                    $($number => Self::$variant
                        $(($(
                            <$value_form as $crate::form::Form<_>>::read(reader, stringify!($value))?
                        ),+))?
                        $({$(
                            $field: <$field_form as $crate::form::Form<_>>::read(
                                reader,
                                stringify!($field),
                            )?,
                        )+})?,)+
                    _ => return Err(rumormill::codec::Malformed(what)),
                })
            }
        }
    };
}
pub(crate) use form;

/// Decodes a value that must take all of `bytes`.
pub(crate) fn from_bytes<T: Form>(bytes: &[u8], what: &'static str) -> Read<T> {
    let mut reader = Reader::new(bytes);
    let value = T::read(&mut reader, what)?;
    reader.end(what)?;
    Ok(value)
}

/// Returns an error that names `what` if `holds` is false.
pub(crate) fn ensure(holds: bool, what: &'static str) -> Read<()> {
    if holds { Ok(()) } else { Err(Malformed(what)) }
}

/// Encodes a value.
pub(crate) fn to_bytes<T: Form>(value: &T) -> Vec<u8> {
    let mut out = Vec::new();
    T::write(value, &mut out);
    out
}

/// Byte string of at most `MAX` bytes.
pub(crate) struct UpTo<const MAX: usize>;

impl<const MAX: usize> Form<Bytes> for UpTo<MAX> {
    fn write(value: &Bytes, out: &mut Vec<u8>) {
        out.put_bytes(value);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Bytes> {
        reader.owned(MAX, what)
    }
}

impl<const MAX: usize> Form<Vec<u8>> for UpTo<MAX> {
    fn write(value: &Vec<u8>, out: &mut Vec<u8>) {
        out.put_bytes(value);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Vec<u8>> {
        reader.bytes(MAX, what).map(<[u8]>::to_vec)
    }
}

/// Number up to `MAX`.
pub(crate) struct Count<const MAX: usize>;

impl<const MAX: usize> Form<usize> for Count<MAX> {
    fn write(value: &usize, out: &mut Vec<u8>) {
        out.put_count(*value);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<usize> {
        reader.count(MAX, what)
    }
}

/// List of at most `MAX` items, preceded by their number.
pub(crate) struct List<F, const MAX: usize>(PhantomData<F>);

impl<T, F: Form<T>, const MAX: usize> Form<Vec<T>> for List<F, MAX> {
    fn write(value: &Vec<T>, out: &mut Vec<u8>) {
        out.put_count(value.len());
        value.iter().for_each(|one| F::write(one, out));
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Vec<T>> {
        (0..reader.count(MAX, what)?).map(|_| F::read(reader, what)).collect()
    }
}

impl<T, F: Form<T>> Form<Option<T>> for Option<F> {
    fn write(value: &Option<T>, out: &mut Vec<u8>) {
        out.put_bool(value.is_some());
        value.iter().for_each(|value| F::write(value, out));
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Option<T>> {
        if reader.bool(what)? { F::read(reader, what).map(Some) } else { Ok(None) }
    }
}

impl<T, F: Form<T>> Form<Arc<T>> for Arc<F> {
    fn write(value: &Arc<T>, out: &mut Vec<u8>) {
        F::write(value, out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Arc<T>> {
        F::read(reader, what).map(Arc::new)
    }
}

impl<T, U, F: Form<T>, G: Form<U>> Form<(T, U)> for (F, G) {
    fn write(value: &(T, U), out: &mut Vec<u8>) {
        F::write(&value.0, out);
        G::write(&value.1, out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<(T, U)> {
        Ok((F::read(reader, what)?, G::read(reader, what)?))
    }
}

macro_rules! plain {
    ($($type:ty: $put:ident $read:ident;)+) => {$(
        impl Form for $type {
            fn write(value: &Self, out: &mut Vec<u8>) {
                out.$put(*value);
            }

            fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
                reader.$read(what)
            }
        }
    )+};
}

plain! {
    bool: put_bool bool;
    u8: push u8;
    u64: put_u64 u64;
    u128: put_u128 u128;
}

/// Encoded in two's complement.
impl Form for i64 {
    fn write(value: &Self, out: &mut Vec<u8>) {
        out.put_u64(value.cast_unsigned());
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        reader.u64(what).map(u64::cast_signed)
    }
}

/// Encoded as seconds, then nanoseconds.
impl Form for Duration {
    fn write(value: &Self, out: &mut Vec<u8>) {
        out.put_u64(value.as_secs());
        out.put_u64(value.subsec_nanos().into());
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        let (seconds, nanos) = (reader.u64(what)?, u32::try_from(reader.u64("nanoseconds")?).ok());
        let nanos = nanos.filter(|&nanos| nanos < 1_000_000_000).ok_or(Malformed("nanoseconds"))?;
        Ok(Self::new(seconds, nanos))
    }
}
