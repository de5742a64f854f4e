//! Decodes text that people save or pipe: UTF-8 and UTF-16, with or without a byte order mark
//! (BOM), and Latin-1.
//!
//! Input is either decoded without loss or rejected. No byte is ever replaced with U+FFFD.

use std::fmt;
use std::io::{self, BufRead, ErrorKind};

pub(crate) const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// How a text was stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
    /// ISO 8859-1, the fallback for invalid UTF-8. ZooKeeper reads every properties file this way.
    Latin1,
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Encoding::Utf8 => "UTF-8",
            Encoding::Utf16Le => "UTF-16LE",
            Encoding::Utf16Be => "UTF-16BE",
            Encoding::Latin1 => "Latin-1",
        })
    }
}

/// Decodes a whole text and drops its BOM. Malformed UTF-16 and UTF-32 give an `InvalidData` error
/// that names the encoding.
pub fn decode(bytes: &[u8]) -> io::Result<(String, Encoding)> {
    match detect(bytes)? {
        Encoding::Utf8 => Ok(utf8_or_latin1(bytes)),
        encoding => Ok((utf16(bytes, encoding)?, encoding)),
    }
}

/// Without a BOM, UTF-16 is recognised by the zero byte of its first character, which is ASCII in
/// every format we read.
fn detect(start: &[u8]) -> io::Result<Encoding> {
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, ..] | [_, 0, 0, 0, ..] => {
            Err(invalid("UTF-32 or binary data"))
        }
        [0xff, 0xfe, ..] | [_, 0, ..] => Ok(Encoding::Utf16Le),
        [0xfe, 0xff, ..] | [0, _, ..] => Ok(Encoding::Utf16Be),
        _ => Ok(Encoding::Utf8),
    }
}

pub(crate) fn utf8_or_latin1(bytes: &[u8]) -> (String, Encoding) {
    let bytes = bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes);
    match str::from_utf8(bytes) {
        Ok(text) => (text.to_owned(), Encoding::Utf8),
        Err(_) => (
            bytes.iter().copied().map(char::from).collect(),
            Encoding::Latin1,
        ),
    }
}

fn utf16(bytes: &[u8], encoding: Encoding) -> io::Result<String> {
    let malformed = || invalid(&format!("malformed {encoding}"));
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return Err(malformed());
    };

    let unit = if encoding == Encoding::Utf16Le {
        u16::from_le_bytes
    } else {
        u16::from_be_bytes
    };
    let units = pairs
        .iter()
        .copied()
        .map(unit)
        .skip_while(|unit| *unit == 0xfeff);
    char::decode_utf16(units)
        .collect::<Result<_, _>>()
        .map_err(|_| malformed())
}

fn invalid(found: &str) -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        format!("the input is {found}; save it as UTF-8 text"),
    )
}

/// The decoded lines of a stream, without their LF or CRLF.
///
/// Each line is returned as soon as it is complete, so UTF-8 or Latin-1 is chosen line by line.
#[derive(Debug)]
pub struct Lines<R> {
    input: R,
    encoding: Option<Encoding>,
}

impl<R: BufRead> Lines<R> {
    pub fn new(input: R) -> Lines<R> {
        Lines {
            input,
            encoding: None,
        }
    }

    fn read_line(&mut self) -> io::Result<Option<String>> {
        let mut bytes = Vec::new();
        if self.encoding.is_none() {
            self.encoding = self
                .input
                .fill_buf()
                .ok()
                .and_then(|start| start.get(..4))
                .map(detect)
                .transpose()?;
        }

        if self.input.read_until(b'\n', &mut bytes)? == 0 {
            return Ok(None);
        }

        let encoding = self.encoding.map_or_else(|| detect(&bytes), Ok)?;
        self.encoding = Some(encoding);
        let line = if encoding == Encoding::Utf8 {
            utf8_or_latin1(&bytes).0
        } else {
            // The byte 0x0a may be half of any code unit.
            let line_feed = if encoding == Encoding::Utf16Le {
                b"\n\0"
            } else {
                b"\0\n"
            };
            let mut rest = io::Read::bytes(&mut self.input);
            while bytes.len() % 2 == 1 || !bytes.ends_with(line_feed) {
                let Some(byte) = rest.next() else { break };
                bytes.push(byte?);
            }
            utf16(&bytes, encoding)?
        };

        let line = line.strip_suffix('\n').unwrap_or(&line);
        Ok(Some(line.strip_suffix('\r').unwrap_or(line).to_owned()))
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<io::Result<String>> {
        self.read_line().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8], buffer: usize) -> Vec<String> {
        Lines::new(io::BufReader::with_capacity(buffer, bytes))
            .collect::<Result<_, _>>()
            .unwrap()
    }

    #[test]
    fn unicode_is_decoded_with_and_without_a_bom() {
        let text = "a=café\r\n\nb=\u{10a}\u{a00}\u{100}\u{1f600}\nc";
        for saved in [text.to_owned(), format!("\u{feff}{text}")] {
            for (bytes, encoding) in [
                (saved.as_bytes().to_vec(), Encoding::Utf8),
                (
                    saved.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                    Encoding::Utf16Le,
                ),
                (
                    saved.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                    Encoding::Utf16Be,
                ),
            ] {
                assert_eq!(decode(&bytes).unwrap(), (text.to_owned(), encoding));
                for buffer in [1, 3, 4096] {
                    assert_eq!(
                        lines(&bytes, buffer),
                        text.lines().collect::<Vec<_>>(),
                        "{encoding}, {buffer}"
                    );
                }
            }
        }
    }

    #[test]
    fn invalid_utf8_is_latin1() {
        assert_eq!(
            decode(b"caf\xe9").unwrap(),
            ("café".to_owned(), Encoding::Latin1)
        );
        assert_eq!(lines(b"caf\xe9\ncaf\xc3\xa9\n", 64), ["café", "café"]);
        assert!(lines(b"", 64).is_empty());
    }

    #[test]
    fn errors_name_the_encoding() {
        for (bytes, name) in [
            (&b"\xff\xfea"[..], "UTF-16LE"),
            (b"\xfe\xff\xd8\0", "UTF-16BE"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        ] {
            assert!(decode(bytes).unwrap_err().to_string().contains(name));
            assert!(
                Lines::new(bytes)
                    .next()
                    .unwrap()
                    .unwrap_err()
                    .to_string()
                    .contains(name)
            );
        }
    }
}
