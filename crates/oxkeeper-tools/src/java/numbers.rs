//! Numbers as Java reads and writes them.

/// `Long.decode`: an optional sign, then decimal, hex with `0x` or `#`, or octal with a leading 0.
pub fn decode_long(text: &str) -> Option<i64> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let hex = ["0x", "0X", "#"]
        .iter()
        .find_map(|prefix| digits.strip_prefix(prefix));
    let (digits, radix) = match hex {
        Some(hex) => (hex, 16),
        None if digits.len() > 1 && digits.starts_with('0') => (&digits[1..], 8),
        None => (digits, 10),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }

    let value = i128::from_str_radix(digits, radix).ok()?;
    i64::try_from(if negative { -value } else { value }).ok()
}

/// `%#016x`: 16 characters with the `0x`.
pub fn wide_hex(number: i64) -> String {
    format!("{number:#016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_decode_as_in_java() {
        let decoded = [
            "5",
            "0x1C",
            "#ff",
            "010",
            "-0x1",
            "+7",
            "0",
            "x",
            "",
            "0x",
            "--1",
            "0x-1",
            "9223372036854775808",
        ]
        .map(decode_long);

        let none = None;
        let expected = [
            Some(5),
            Some(28),
            Some(255),
            Some(8),
            Some(-1),
            Some(7),
            Some(0),
            none,
            none,
            none,
            none,
            none,
            none,
        ];
        assert_eq!(decoded, expected);
        assert_eq!(
            [wide_hex(0), wide_hex(i64::MIN)],
            ["0x00000000000000", "0x8000000000000000"]
        );
    }
}
