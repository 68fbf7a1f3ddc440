//! Compares the names in an API with lists of usual names, whatever their case and separators.

/// Names in lower case and without underscores, separated by spaces. Earlier ones are preferred.
pub(super) type Names = &'static str;

/// Splits `KVGetValue` or `kv_get_value` into `kv`, `get` and `value`.
pub(super) fn words(name: &str) -> Vec<String> {
    let letters = Vec::from_iter(name.chars());
    let mut text = String::new();
    for (at, letter) in letters.iter().enumerate() {
        let is_lower = |at: usize| letters.get(at).is_some_and(char::is_ascii_lowercase);
        if at > 0 && letter.is_ascii_uppercase() && (is_lower(at - 1) || is_lower(at + 1)) {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text.split('_').filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

pub(super) fn position(name: &str, names: &str) -> Option<usize> {
    let name = name.replace('_', "");
    names.split(' ').position(|it| it.eq_ignore_ascii_case(&name))
}

pub(super) fn is_one_of(name: &str, names: Names) -> bool {
    position(name, names).is_some()
}

/// Whether consecutive words of `name` make one of `names`. `ErrNotLeader` has `notleader`, but `Reset` lacks `set`.
pub(super) fn has(name: &str, names: Names) -> bool {
    let words = words(name);
    (1..=3).flat_map(|count| words.windows(count)).any(|it| is_one_of(&it.concat(), names))
}

/// The name of an enum value without its prefix: `notfound` for `KV_STATUS_ERR_NOT_FOUND`.
pub(super) fn stem(value: &prost_reflect::EnumValueDescriptor) -> String {
    let all = value.parent_enum();
    let is_prefix = |word: &String| {
        is_one_of(word, "err error e k status code result")
            || words(all.name()).contains(word)
            || all.values().all(|it| words(it.name()).first() == Some(word))
    };
    let mut words = words(value.name());
    let last = words.pop();
    words.into_iter().skip_while(is_prefix).chain(last).collect()
}
