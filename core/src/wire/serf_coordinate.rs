//! Serf's encoding of a Vivaldi network coordinate in the payload of an ack: a version byte, then a MessagePack map.

use super::msgpack::{put_f64, put_list, put_map, put_raw, read_f64, read_list, read_struct};
use super::{DecodeError, Full, Reader, Sink};
use crate::membership::coordinates::vivaldi::{Coordinate, DIMENSIONS};

/// The first byte of the payload. Serf has only ever used this version.
const VERSION: u8 = 1;

/// Length in bytes of every encoded coordinate.
pub const COORDINATE_LEN: usize = 130;

/// Writes a coordinate as the payload of an ack.
///
/// # Errors
///
/// [`Full`].
pub fn put_coordinate<S: Sink + ?Sized>(sink: &mut S, coordinate: &Coordinate) -> Result<(), Full> {
    sink.put(&[VERSION])?;
    put_map(sink, 4)?;
    put_raw(sink, b"Adjustment")?;
    put_f64(sink, coordinate.adjustment())?;
    put_raw(sink, b"Error")?;
    put_f64(sink, coordinate.error())?;
    put_raw(sink, b"Height")?;
    put_f64(sink, coordinate.height())?;
    put_raw(sink, b"Vec")?;
    put_list(sink, DIMENSIONS)?;
    coordinate.position().iter().try_for_each(|&part| put_f64(sink, part))
}

/// Reads the coordinate in an ack's payload. Returns `None` if the payload does not start with the version byte, in
/// which case it belongs to the application.
///
/// # Errors
///
/// [`DecodeError`] if the coordinate is malformed, has other than eight dimensions, or is out of range.
pub fn read_coordinate(payload: &[u8]) -> Result<Option<Coordinate>, DecodeError> {
    const WHAT: &str = "coordinate";
    let Some((&VERSION, body)) = payload.split_first() else { return Ok(None) };
    let mut reader = Reader::new(body);
    let (mut position, mut dimensions) = ([0.0; DIMENSIONS], 0);
    let [mut error, mut adjustment, mut height] = [0.0; 3];
    read_struct(&mut reader, &["Vec", "Error", "Adjustment", "Height"], |index, reader| {
        match index {
            0 => {
                dimensions = 0;
                read_list(reader, "Vec", |reader| {
                    let part = position.get_mut(dimensions);
                    *part.ok_or(DecodeError::OutOfRange { what: "Vec" })? =
                        read_f64(reader, "Vec")?;
                    dimensions += 1;
                    Ok(())
                })?;
            }
            1 => error = read_f64(reader, "Error")?,
            2 => adjustment = read_f64(reader, "Adjustment")?,
            _ => height = read_f64(reader, "Height")?,
        }
        Ok(())
    })?;
    if !reader.is_empty() {
        return Err(DecodeError::Trailing(reader.len()));
    }
    let coordinate = Coordinate::new(position, height, adjustment, error);
    let coordinate = coordinate.filter(|_| dimensions == DIMENSIONS);
    coordinate.map(Some).ok_or(DecodeError::OutOfRange { what: WHAT })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    /// The coordinate that a Serf agent sends before its first probe.
    const NEW: &[u8; COORDINATE_LEN] = b"\x01\x84\
        \xaaAdjustment\xcb\0\0\0\0\0\0\0\0\
        \xa5Error\xcb\x3f\xf8\0\0\0\0\0\0\
        \xa6Height\xcb\x3e\xe4\xf8\xb5\x88\xe3\x68\xf1\
        \xa3Vec\x98\
        \xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0\
        \xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0\xcb\0\0\0\0\0\0\0\0";

    fn encoded(coordinate: &Coordinate) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_coordinate(&mut bytes, coordinate).unwrap();
        bytes
    }

    #[test]
    fn a_coordinate_has_these_bytes() {
        let new = Coordinate::new([0.0; DIMENSIONS], 1e-5, 0.0, 1.5).unwrap();
        assert_eq!(encoded(&new), NEW);
        assert_eq!(read_coordinate(NEW), Ok(Some(new)));
        let position = [0.5, -0.5, 1.0, 2.0, 0.25, 0.0, 0.0, -1.0];
        let bytes = encoded(&Coordinate::new(position, 2.0, -0.5, 1.0).unwrap());
        assert_eq!(bytes[13..22], *b"\xcb\xbf\xe0\0\0\0\0\0\0");
        assert_eq!(bytes[28..37], *b"\xcb\x3f\xf0\0\0\0\0\0\0");
        assert_eq!(bytes[44..53], *b"\xcb\x40\0\0\0\0\0\0\0");
        assert_eq!(bytes[58..76], *b"\xcb\x3f\xe0\0\0\0\0\0\0\xcb\xbf\xe0\0\0\0\0\0\0");
    }

    #[test]
    fn fields_come_in_any_order_and_form() {
        let expected = Coordinate::new([1.0; DIMENSIONS], 2.0, 0.0, 0.5);
        let list = b"\x01\x94\x98\x01\x01\x01\x01\x01\x01\x01\x01\xca\x3f\0\0\0\xc0\x02";
        assert_eq!(read_coordinate(list), Ok(expected));
        let map = b"\x01\x84\xa3New\xc3\xa3Vec\x98\x01\x01\x01\x01\x01\x01\x01\x01\
            \xa6Height\x02\xa5Error\xca\x3f\0\0\0";
        assert_eq!(read_coordinate(map), Ok(expected));
    }

    #[test]
    fn what_is_no_coordinate_is_left_to_the_application_or_refused() {
        for payload in [&b""[..], b"\0", b"\x02\x84", b"hello"] {
            assert_eq!(read_coordinate(payload), Ok(None));
        }
        for len in 1..NEW.len() {
            assert!(read_coordinate(&NEW[..len]).is_err(), "{len} bytes");
        }
        let longer = [&NEW[..], b"\0"].concat();
        assert_eq!(read_coordinate(&longer), Err(DecodeError::Trailing(1)));
        for dimensions in [0, 1, 7, 9] {
            let ones = [1; 9];
            let payload =
                [&b"\x01\x81\xa3Vec"[..], &[0x90 | dimensions], &ones[..dimensions.into()]];
            assert!(read_coordinate(&payload.concat()).is_err(), "{dimensions} dimensions");
        }
    }

    #[test]
    fn nobody_is_nowhere() {
        let (nan, infinite, far) = (f64::NAN, f64::INFINITY, 1e300);
        for at in [13, 28, 44, 58, 121] {
            for number in [nan, -nan, infinite, -infinite, far, -far, f64::MAX, 11.0, -11.0] {
                let mut payload = *NEW;
                payload[at + 1..at + 9].copy_from_slice(&number.to_be_bytes());
                let refused = Err(DecodeError::OutOfRange { what: "coordinate" });
                assert_eq!(read_coordinate(&payload), refused, "{number} at {at}");
            }
        }
    }

    proptest! {
        #[test]
        fn any_numbers_are_refused_or_come_back(numbers: [u64; DIMENSIONS + 3]) {
            let mut payload = *NEW;
            let offsets = [13, 28, 44].into_iter().chain((58..).step_by(9));
            for (at, number) in offsets.zip(numbers) {
                payload[at + 1..at + 9].copy_from_slice(&number.to_be_bytes());
            }
            if let Ok(coordinate) = read_coordinate(&payload) {
                prop_assert_eq!(encoded(&coordinate.unwrap()), payload);
            }
        }

        #[test]
        fn any_bytes_have_an_end(bytes: Vec<u8>) {
            let _ = read_coordinate(&[&[VERSION], &bytes[..]].concat());
        }
    }
}
