//! Bytes as text: two hexadecimal digits for each.

/// The digits of `bytes`, in lower case.
pub fn text(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// The bytes that such a text stands for, in either case; none if it is another text.
pub fn bytes(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_is_no_pair_of_digits_is_refused() {
        assert_eq!(super::text(&[0, 0x9f, 0xff]), "009fff");
        assert_eq!(super::bytes("009FfF"), Some(vec![0, 0x9f, 0xff]));
        for other in ["0", "009", "+1", "0x", "é", "aé", " 1"] {
            assert_eq!(super::bytes(other), None, "{other}");
        }
    }
}
