//! Texts for error responses of the HTTP library. It refuses malformed requests by a status alone, before our code sees
//! the request.

use std::io::IoSlice;

use axum::body::Bytes;

/// Adds a line that names the fix to an error response without a body. `None` for all other responses.
pub(crate) fn add_text(answer: &[IoSlice<'_>]) -> Option<Bytes> {
    const NO_BODY: &str = "content-length: 0\r\n";
    let mut pieces = answer.iter().filter(|piece| !piece.is_empty());
    let (answer, None) = (pieces.next()?, pieces.next()) else { return None };
    let status = answer.strip_prefix(b"HTTP/1.1 ")?.first_chunk::<3>()?;
    let text = match status {
        b"400" => {
            "this request cannot be read: write a space in its URL as %20, and what is no letter \
             or digit as % and two hexadecimal digits\n"
        }
        b"414" => "the URL of this request is too long: shorten it to 64 KiB\n",
        b"431" => {
            "the headers of this request are too long or too many: send at most 100, of at most 128 KiB together with the \
             URL\n"
        }
        _ => return None,
    };
    let head = core::str::from_utf8(answer).ok().filter(|head| head.ends_with("\r\n\r\n"))?;
    let length = format!("content-type: text/plain\r\ncontent-length: {}\r\n", text.len());
    let (before, after) = head.split_once(NO_BODY)?;
    Some(Bytes::from([before, &length, after, text].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_text(answer: &[u8]) -> Option<Bytes> {
        super::add_text(&[IoSlice::new(answer), IoSlice::new(b"")])
    }

    #[test]
    fn only_errors_without_a_body_get_a_text() {
        let empty = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let full = String::from_utf8(add_text(empty).unwrap().to_vec()).unwrap();
        let (head, text) = full.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("content-length: {}", text.len())), "{head}");
        assert!(text.contains("%20") && text.lines().count() == 1, "{text}");
        for other in [
            &b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n"[..],
            b"HTTP/1.1 400 Bad Request\r\ncontent-length: 4\r\n\r\nwhy\n",
            b"HTTP/1.1 400",
            b"",
        ] {
            assert_eq!(add_text(other), None);
        }
        let answer = [IoSlice::new(empty), IoSlice::new(b"why")];
        assert_eq!(super::add_text(&answer), None, "the body is in another piece");
    }
}
