//! Comment lines between the objects of a JSON history. They begin with `#` or `//`.

/// The length of the comment at the start of a text, without its line break.
pub(crate) fn comment_length(text: &[u8]) -> Option<usize> {
    let is_comment = text.starts_with(b"#") || text.starts_with(b"//");
    is_comment.then(|| memchr::memchr(b'\n', text).unwrap_or(text.len()))
}

/// The text after any leading comments and white space.
pub(crate) fn after_comments(text: &[u8]) -> &[u8] {
    let mut rest = text.trim_ascii_start();
    while let Some(length) = comment_length(rest) {
        rest = rest[length..].trim_ascii_start();
    }
    rest
}
