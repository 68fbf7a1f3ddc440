//! Strings with placeholders, such as `{host}:{http}`, `{others.raft}` and `{key|base64}`.
//!
//! Only a name in braces is a placeholder. Other braces, as in JSON or in `\d{3}`, are plain text.
//! So is a name that is no placeholder, if its braces are doubled: `{{user}}` gives `{user}`.
//! Parsing never fails. [`Template::check`] validates the placeholders against the names that are
//! allowed in that context, so that expansion cannot fail later.
//!
//! | placeholder | expands to |
//! |---|---|
//! | `{id}`, `{name}`, `{host}`, `{PORT}` | this node's `2`, `n2`, `127.7.7.2`, `7100` |
//! | `{incarnation}` | `1`, and one more after each wipe of this node |
//! | `{id-1}`, `{PORT+10000}` | the same with a number added or subtracted |
//! | `{first.X}` | X of the first node |
//! | `{all.X}`, `{others.X}` | X of all nodes, or of all other nodes; `host:port` if X is a port |
//! | `{NAME}` from `[lists]` | this node's entry of the list; also allowed as X |
//! | `{dir}`, `{here}` | the node's data folder; the target file's folder |
//! | `{members.X}` | X of the current members, as a list |
//! | `{member.X}`, `{voters.X}` | in an admin request, X of its subject and of the resulting voters |
//! | `{env.VAR}`, `{env.VAR:-text}` | an environment variable, with an optional default |
//! | `{key}`, `{value}`, `{old}`, `{new}` | the arguments of a request |

#[cfg(feature = "postgres")]
mod parameters;
pub(crate) mod secrets;
mod variables;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::node::NodeAddress;
use variables::Variable;
pub(crate) use variables::{CAPTURED, CHOICE, CLUSTER_DIR, INCARNATION, Variables};

/// The placeholders that every node has.
const NODE_PLACEHOLDERS: [&str; 3] = ["id", "name", "host"];
/// The further placeholders in a node's commands and files. A port or a list may have the same name
/// as one of the last three, and then takes precedence.
pub(crate) const NODE_WORDS: [&str; 5] = ["dir", "here", "node_count", "snapshot_entries", "trace"];
/// The word that holds the value of `{first.dir}`.
pub(crate) const FIRST_DIR: &str = "first.dir";
const OFFSET_HELP: &str =
    "only a port or `id` can have a number added or subtracted, as in `{http+10000}` or `{id-1}`";

/// A string with placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<Part>,
    is_pattern: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    /// Text that may look like a placeholder, but is known not to be one.
    Literal(String),
    Placeholder(Placeholder),
}

/// A word of a [`Scope`] that no placeholder can use. Its value names a word that holds bytes as hexadecimal digits.
pub(crate) const BINARY: &str = "#binary";

/// A placeholder.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Placeholder {
    prefix: Prefix,
    name: String,
    filters: Vec<Filter>,
    /// The source text, including the braces.
    source: String,
    /// The default of an environment variable, and its value once it was looked up.
    fixed: Option<String>,
    /// Set if the name is that of a value which each node has, and which changes during a run.
    of_node: Option<Variable>,
}

/// The prefix of a placeholder, which says whose value it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Prefix {
    Own,
    First,
    All,
    Others,
    Members,
    Member,
    Voters,
    Environment,
    Variable(Variable),
    Unknown(String),
}

impl Prefix {
    fn is_list(&self) -> bool {
        matches!(self, Prefix::All | Prefix::Others | Prefix::Members | Prefix::Voters)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Filter {
    Base64,
    Json,
    Number,
    /// Rejected by [`Template::check`].
    Unknown(String),
}

/// How to escape expanded values for the surrounding text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Escape {
    /// No escaping.
    Plain,
    /// Percent-encoding, for a URL's path or query.
    Url,
    /// Quoting, for a literal match in a regular expression.
    Pattern,
    /// Escaping for one segment of a JSON pointer.
    Pointer,
}

/// The placeholder names that are allowed in a context.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllowedNames<'a> {
    pub(crate) ports: &'a [String],
    pub(crate) lists: &'a [String],
    /// Further names, such as `dir` and `key`.
    pub(crate) words: &'a [&'a str],
    /// Whether `first.`, `all.` and `others.` are allowed.
    pub(crate) others: bool,
    /// Whether the context has a node, so that `id`, `name` and `host` are allowed.
    pub(crate) node: bool,
    /// Whether `member.` and `voters.` are allowed.
    pub(crate) member: bool,
}

impl AllowedNames<'static> {
    /// No placeholders except environment variables.
    pub(crate) const NONE: Self =
        Self { ports: &[], lists: &[], words: &[], others: false, node: false, member: false };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlaceholderError {
    /// The invalid placeholder, including the braces.
    pub(crate) source: String,
    /// How many identical placeholders precede it in the string.
    pub(crate) before: usize,
    pub(crate) message: String,
    pub(crate) help: String,
}

/// An entry of `[lists]`: a template that is expanded for each node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct List {
    pub(crate) each: Template,
    /// The separator.
    pub(crate) between: String,
}

/// The values for expanding placeholders.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope<'a> {
    /// The addresses of all nodes.
    pub(crate) addresses: &'a BTreeMap<u32, NodeAddress>,
    pub(crate) node: u32,
    pub(crate) lists: &'a BTreeMap<String, List>,
    /// Further names and their values, such as `dir` and `key`.
    pub(crate) words: &'a [(&'a str, String)],
    /// The nodes that a prefix refers to, if that does not follow from `addresses` and `node`.
    pub(crate) sets: &'a [(Prefix, Vec<u32>)],
}

impl Scope<'static> {
    /// A scope without nodes.
    pub(crate) const EMPTY: Self = Self {
        addresses: &BTreeMap::new(),
        node: 0,
        lists: &BTreeMap::new(),
        words: &[],
        sets: &[],
    };
}

impl Template {
    pub(crate) fn parse(text: &str) -> Self {
        Self::read(text, false)
    }

    /// A text without placeholders.
    pub(crate) fn literal(text: &str) -> Self {
        Self { parts: vec![Part::Literal(text.to_owned())], is_pattern: false }
    }

    /// Parses a regular expression, in which braces after `\p` and similar escapes are not
    /// placeholders.
    pub(crate) fn parse_pattern(text: &str) -> Self {
        Self::read(text, true)
    }

    fn read(text: &str, is_pattern: bool) -> Self {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut at = 0;
        while let Some(c) = text[at..].chars().next() {
            let is_its_own = is_pattern && ends_with_class(&text[..at]);
            match Placeholder::read(&text[at..]).filter(|_| !is_its_own) {
                Some(placeholder) => {
                    at += placeholder.source.len();
                    if !plain.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut plain)));
                    }
                    parts.push(Part::Placeholder(placeholder));
                }
                None => {
                    plain.push(c);
                    at += c.len_utf8();
                }
            }
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Self { parts, is_pattern }
    }

    /// Connects the placeholders that name one of `variables` to it, unless their braces are doubled.
    pub(crate) fn bind(&mut self, variables: &Variables) {
        for at in 0..self.parts.len() {
            let is_doubled = self.is_between(at, '{', '}');
            let (Part::Placeholder(placeholder), false) = (&mut self.parts[at], is_doubled) else {
                continue;
            };
            if placeholder.name == INCARNATION {
                placeholder.of_node = variables.find(INCARNATION);
            }
            if let (Some(variable), None) =
                (variables.find(&placeholder.inner()), &placeholder.of_node)
            {
                placeholder.prefix = Prefix::Variable(variable);
            }
        }
    }

    /// The placeholders whose variable has no value yet, with their braces.
    pub(crate) fn unset_variables(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Placeholder(Placeholder { prefix: Prefix::Variable(it), source, .. }) => {
                it.get().is_none().then_some(source.as_str())
            }
            _ => None,
        })
    }

    /// Validates the placeholders and looks up environment variables. Returns the first problem.
    pub(crate) fn check(
        &mut self,
        known: &AllowedNames<'_>,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), PlaceholderError> {
        let enclosed = |open, close| -> Vec<bool> {
            (0..self.parts.len()).map(|at| self.is_between(at, open, close)).collect()
        };
        let (quoted, doubled) = (enclosed('"', '"'), enclosed('{', '}'));
        let mut seen: Vec<String> = Vec::new();
        for (at, part) in self.parts.iter_mut().enumerate() {
            let placeholder = match part {
                Part::Placeholder(placeholder) => placeholder,
                Part::Text(text) => {
                    reject_arithmetic(text, known)?;
                    continue;
                }
                Part::Literal(_) => continue,
            };
            let wrong = match placeholder.prefix {
                Prefix::Environment => {
                    match environment(&placeholder.name).or(placeholder.fixed.take()) {
                        Some(value) => {
                            placeholder.fixed = Some(value);
                            None
                        }
                        None => Some((
                            format!("the environment variable `{}` is not set", placeholder.name),
                            format!(
                                "set it when you run whitewater: {}=... whitewater ...",
                                placeholder.name
                            ),
                        )),
                    }
                }
                _ => match placeholder.unknown(known) {
                    Some(_) if doubled[at] && !self.is_pattern => {
                        let name = placeholder.source[1..placeholder.source.len() - 1].to_owned();
                        *part = Part::Literal(name);
                        continue;
                    }
                    unknown => unknown.map(|(message, help)| {
                        (message, help + &placeholder.how_to_escape(known, self.is_pattern))
                    }),
                },
            };
            let wrong = wrong.or_else(|| placeholder.wrong_filter(quoted[at]));
            if let Some((message, help)) = wrong {
                let source = placeholder.source.clone();
                let before = seen.iter().filter(|other| **other == source).count();
                return Err(PlaceholderError { source, before, message, help });
            }
            seen.push(placeholder.source.clone());
        }
        Ok(())
    }

    /// Whether a part is directly enclosed by these characters.
    fn is_between(&self, at: usize, open: char, close: char) -> bool {
        let before = at.checked_sub(1).and_then(|at| self.parts.get(at));
        let text = |part: Option<&Part>, is_end: bool| match part {
            Some(Part::Text(text)) if is_end => text.ends_with(open),
            Some(Part::Text(text)) => text.starts_with(close),
            _ => false,
        };
        text(before, true) && text(self.parts.get(at + 1), false)
    }

    /// Expands the placeholders. Lists are joined with their separator.
    pub(crate) fn expand(&self, scope: &Scope<'_>, escape: Escape) -> String {
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Text(plain) | Part::Literal(plain) => text.push_str(plain),
                Part::Placeholder(placeholder) => {
                    let (values, between) = placeholder.values(scope);
                    let value = placeholder.filtered(values.join(&between));
                    text.push_str(&escape.apply(value));
                }
            }
        }
        text
    }

    /// Expands to command arguments. A list placeholder on its own becomes one argument per node.
    pub(crate) fn arguments(&self, scope: &Scope<'_>) -> Vec<String> {
        match self.parts.as_slice() {
            [Part::Placeholder(placeholder)] if placeholder.prefix.is_list() => {
                let (values, _) = placeholder.values(scope);
                values.into_iter().map(|value| placeholder.filtered(value)).collect()
            }
            _ => vec![self.expand(scope, Escape::Plain)],
        }
    }

    /// The names with an offset that it uses, such as `http+10000`.
    pub(crate) fn offset_names(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Placeholder(placeholder) if placeholder.prefix != Prefix::Environment => {
                split_offset(&placeholder.name).map(|_| placeholder.name.as_str())
            }
            _ => None,
        })
    }

    /// Its text, if it has no placeholder.
    pub(crate) fn constant(&self) -> Option<String> {
        let is_text = |part: &Part| !matches!(part, Part::Placeholder(_));
        self.parts.iter().all(is_text).then(|| self.expand(&Scope::EMPTY, Escape::Plain))
    }

    /// The text with its placeholders as they were written.
    pub(crate) fn source(&self) -> String {
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) | Part::Literal(text) => text.as_str(),
            Part::Placeholder(it) => &it.source,
        });
        parts.collect()
    }

    /// Whether it contains the placeholder `{word}`.
    pub(crate) fn uses(&self, word: &str) -> bool {
        let is_it = |part: &Part| matches!(part, Part::Placeholder(it) if it.prefix == Prefix::Own && it.name == word);
        self.parts.iter().any(is_it)
    }

    /// Whether it contains a captured value that holds bytes as hexadecimal digits.
    #[cfg_attr(not(feature = "grpc"), expect(dead_code, reason = "only gRPC needs it"))]
    pub(crate) fn is_binary(&self, scope: &Scope<'_>) -> bool {
        let is_set_up = |part: &Part| matches!(part, Part::Placeholder(Placeholder { prefix: Prefix::Variable(it), .. }) if it.is_binary());
        self.parts.iter().any(is_set_up)
            || scope.words.iter().any(|(word, name)| *word == BINARY && self.uses(name))
    }

    /// Whether it contains a placeholder with this prefix.
    pub(crate) fn uses_prefix(&self, prefix: &Prefix) -> bool {
        self.parts
            .iter()
            .any(|it| matches!(it, Part::Placeholder(placeholder) if placeholder.prefix == *prefix))
    }
}

/// Whether `before` ends with a regex escape that takes braces, such as `\p`, `\x` or `\u`.
fn ends_with_class(before: &str) -> bool {
    let Some(head) = before.strip_suffix(['p', 'P', 'x', 'u', 'U', 'b']) else { return false };
    let slashes = head.bytes().rev().take_while(|byte| *byte == b'\\').count();
    slashes % 2 == 1
}

pub(crate) fn is_identifier(text: &str) -> bool {
    let is_begin = |c: char| c.is_ascii_alphabetic() || c == '_';
    text.starts_with(is_begin) && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Splits `http+10000` or `id - 1` into the name and the offset.
pub(crate) fn split_offset(text: &str) -> Option<(&str, i32)> {
    let (name, rest) = text.split_at(text.rfind(['+', '-'])?);
    let distance = i32::from(rest[1..].trim_start().parse::<u16>().ok()?);
    let name = name.trim_end();
    is_identifier(name).then_some((name, if rest.starts_with('-') { -distance } else { distance }))
}

/// The one spelling by which a name with an offset is known: `http + 01` is `http+1`.
pub(crate) fn canonical(name: &str) -> String {
    match split_offset(name) {
        Some((name, 0)) => name.to_owned(),
        Some((name, offset)) => format!("{name}{offset:+}"),
        None => name.to_owned(),
    }
}

/// Rejects unsupported arithmetic on a placeholder, such as `{id*2}`, instead of passing it on as text.
fn reject_arithmetic(text: &str, known: &AllowedNames<'_>) -> Result<(), PlaceholderError> {
    let is_placeholder = |operand: &str| {
        let name = operand.rsplit('.').next().unwrap_or_default();
        let mut declared = known.ports.iter().chain(known.lists);
        NODE_PLACEHOLDERS.contains(&name)
            || known.words.contains(&name)
            || declared.any(|it| it == name)
    };
    for (at, _) in text.match_indices('{').filter(|(at, _)| !text[..*at].ends_with('$')) {
        let Some((inner, _)) = text[at + 1..].split_once('}') else { break };
        let expression = inner.split('|').next().unwrap_or_default();
        let operands = expression.split(['+', '-', '*', '/', '%']);
        let operands: Vec<&str> = operands.map(|it| it.trim_matches([' ', '(', ')'])).collect();
        let is_operand =
            |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
        if operands.len() > 1
            && operands.iter().all(is_operand)
            && operands.into_iter().any(is_placeholder)
        {
            let source = format!("{{{inner}}}");
            let message = format!("unsupported arithmetic in `{source}`");
            return Err(PlaceholderError { source, before: 0, message, help: OFFSET_HELP.into() });
        }
    }
    Ok(())
}

impl Placeholder {
    /// Parses a placeholder at the start of `rest`: `{prefix.name+offset|filter}`, where only the
    /// name is required.
    fn read(rest: &str) -> Option<Self> {
        let end = rest.strip_prefix('{')?.find('}')? + 1;
        let inner = &rest[1..end];
        let is_like = |c: char| c.is_ascii_alphanumeric() || "_.|-".contains(c);
        let mut words = inner.split('|');
        let path = words.next().unwrap_or_default();
        let (path, default) = match path.split_once(":-") {
            Some((path, default)) if path.starts_with("env.") => (path, Some(default.to_owned())),
            _ => (path, None),
        };
        let checked = if default.is_some() { path } else { inner };
        let has_offset =
            split_offset(path.split_once('.').map_or(path, |(_, name)| name)).is_some();
        if !inner.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            || !checked.chars().all(|c| is_like(c) || has_offset && "+ ".contains(c))
        {
            return None;
        }
        let filter = |word: &str| match word {
            "base64" => Filter::Base64,
            "json" => Filter::Json,
            "number" => Filter::Number,
            other => Filter::Unknown(other.to_owned()),
        };
        let (of, name) = match path.split_once('.') {
            None => (Prefix::Own, path),
            Some(("first", name)) => (Prefix::First, name),
            Some(("all", name)) => (Prefix::All, name),
            Some(("others", name)) => (Prefix::Others, name),
            Some(("members", name)) => (Prefix::Members, name),
            Some(("member", name)) => (Prefix::Member, name),
            Some(("voters", name)) => (Prefix::Voters, name),
            Some(("env", name)) => (Prefix::Environment, name),
            Some((other, name)) => (Prefix::Unknown(other.to_owned()), name),
        };
        Some(Self {
            name: if of == Prefix::Environment { name.to_owned() } else { canonical(name) },
            prefix: of,
            filters: words.map(filter).collect(),
            source: rest[..=end].to_owned(),
            fixed: default,
            of_node: None,
        })
    }

    /// Returns an error message and a hint if the name is not allowed.
    fn unknown(&self, known: &AllowedNames<'_>) -> Option<(String, String)> {
        let mut names: Vec<String> = Vec::new();
        let nodes = if known.node { &NODE_PLACEHOLDERS[..] } else { &[] };
        let shared = nodes.iter().map(|name| (*name).to_owned());
        let shared: Vec<String> =
            shared.chain(known.ports.iter().cloned()).chain(known.lists.iter().cloned()).collect();
        let own = known.words.iter().map(|word| (*word).to_owned());
        let message = format!("unknown placeholder `{}`", self.source);
        match (&self.prefix, known.others) {
            (Prefix::Own, _) => names.extend(shared.into_iter().chain(own)),
            (Prefix::Variable(_), _) => return None,
            (Prefix::Unknown(prefix), _) if prefix == CHOICE => {
                return Some((
                    message,
                    format!(
                        "list its values under [choices], as in {} = [\"a\", \"b\"]",
                        self.name
                    ),
                ));
            }
            (Prefix::Unknown(prefix), _) if prefix == CAPTURED => {
                let help = format!(
                    "a setup request must have capture = {{ {} = \"/pointer\" }}; the value is then available in requests, but not in what starts a node",
                    self.name
                );
                return Some((message, help));
            }
            (Prefix::Member | Prefix::Voters, _) if !known.member => {
                let help = "it is available only in the requests under [admin] that change the members or the leader";
                return Some((message, help.into()));
            }
            (Prefix::First, true) => {
                names.extend(shared.into_iter().chain(own.filter(|word| word == "dir")));
            }
            (
                Prefix::All | Prefix::Others | Prefix::Members | Prefix::Member | Prefix::Voters,
                true,
            ) => {
                names.extend(shared);
            }
            (Prefix::Unknown(_), true) => {
                let subjects = ["first", "all", "others"];
                names.extend(subjects.map(|subject| format!("{subject}.{}", self.name)));
                return Some((message, suggestion(&self.inner(), &names)));
            }
            (_, false) => {
                return Some((
                    message,
                    "other nodes cannot be referred to here, only the current node".into(),
                ));
            }
            (Prefix::Environment, true) => return None,
        }
        let base = split_offset(&self.name).map(|(base, _)| base.to_owned());
        let is_of_node = self.of_node.is_some() || base.as_deref() == Some("id");
        if names.contains(&self.name) || known.node && is_of_node {
            return None;
        }
        if let Some(base) = base.filter(|base| names.contains(base)) {
            let help = match known.ports.contains(&base) {
                true => {
                    "clients reach only the first port, through a proxy; put the port that clients use first in `ports`"
                }
                false => OFFSET_HELP,
            };
            return Some((format!("`{}` cannot have an offset here", self.source), help.into()));
        }
        let before = self.inner().strip_suffix(self.name.as_str()).unwrap_or_default().to_owned();
        let named: Vec<String> = names.iter().map(|name| format!("{before}{name}")).collect();
        Some((message, suggestion(&self.inner(), &named)))
    }

    /// The end of the hint for an unknown name. It is empty if the name is probably meant as a
    /// placeholder, because it has a prefix, an offset or a filter, or resembles a valid one.
    fn how_to_escape(&self, known: &AllowedNames<'_>, is_pattern: bool) -> String {
        let declared = known.ports.iter().chain(known.lists).map(String::as_str);
        let names = declared.chain(known.words.iter().copied()).chain(NODE_PLACEHOLDERS);
        let is_plain = self.prefix == Prefix::Own && self.filters.is_empty();
        let name = &self.name;
        match is_plain && split_offset(name).is_none() && nearest(name, names).is_none() {
            false => String::new(),
            true if is_pattern => format!("; for literal braces, write \\{{{name}\\}}"),
            true => format!("; for literal braces, write {{{{{name}}}}}"),
        }
    }

    /// The source text without braces and filters.
    fn inner(&self) -> String {
        let inner = self.source.trim_start_matches('{').trim_end_matches('}');
        inner.split('|').next().unwrap_or_default().to_owned()
    }

    fn wrong_filter(&self, is_quoted: bool) -> Option<(String, String)> {
        for filter in &self.filters {
            match filter {
                Filter::Unknown(name) => {
                    let known = "the filters are `|base64`, `|json` and `|number`".to_owned();
                    return Some((format!("unknown filter `{name}`"), known));
                }
                Filter::Json if is_quoted => {
                    let message = "`|json` already adds quotes".to_owned();
                    return Some((message, format!("remove the quotes around `{}`", self.source)));
                }
                Filter::Number if self.name != "key" => {
                    return Some((
                        "`|number` applies only to a key".to_owned(),
                        "remove it".to_owned(),
                    ));
                }
                Filter::Base64 | Filter::Json | Filter::Number => {}
            }
        }
        None
    }

    /// The values, one for each node that the placeholder refers to, and their separator.
    fn values(&self, scope: &Scope<'_>) -> (Vec<String>, String) {
        if let Prefix::Variable(variable) = &self.prefix {
            return (Vec::from_iter(variable.of_node(scope.node)), String::new());
        }
        if let Some(value) = &self.fixed {
            return (vec![value.clone()], String::new());
        }
        let first = scope.addresses.keys().next().copied().unwrap_or(scope.node);
        let between =
            scope.lists.get(&self.name).map_or(",", |list| list.between.as_str()).to_owned();
        let given = scope.sets.iter().find(|(prefix, _)| *prefix == self.prefix);
        let nodes: Vec<u32> =
            given.map(|(_, nodes)| nodes.clone()).unwrap_or_else(|| match self.prefix {
                Prefix::First => vec![first],
                Prefix::All | Prefix::Members => scope.addresses.keys().copied().collect(),
                Prefix::Others => {
                    scope.addresses.keys().copied().filter(|node| *node != scope.node).collect()
                }
                _ => vec![scope.node],
            });
        let is_many = self.prefix.is_list();
        let value = |node: u32| self.value(&Scope { node, ..*scope }, is_many);
        (nodes.into_iter().map(value).collect(), between)
    }

    fn value(&self, scope: &Scope<'_>, is_many: bool) -> String {
        if let Some(variable) = &self.of_node {
            return variable.of_node(scope.node).unwrap_or_default();
        }
        let address = scope.addresses.get(&scope.node);
        let is_declared = scope.lists.contains_key(&self.name)
            || address.is_some_and(|address| address.port(&self.name).is_some());
        let is_first_dir = self.prefix == Prefix::First && self.name == "dir";
        let name = if is_first_dir { FIRST_DIR } else { &self.name };
        let word = scope.words.iter().find(|(word, _)| *word == name && !is_declared);
        if let Some((_, value)) = word {
            return value.clone();
        }
        let Some(address) = address else { return String::new() };
        if let Some(("id", offset)) = split_offset(&self.name) {
            return (i64::from(scope.node) + i64::from(offset)).to_string();
        }
        match self.name.as_str() {
            "id" => scope.node.to_string(),
            "name" => format!("n{}", scope.node),
            "host" => address.host.to_string(),
            name => match (scope.lists.get(name), address.port(name)) {
                (Some(list), _) => list.each.expand(scope, Escape::Plain),
                (None, Some(port)) if is_many => format!("{}:{port}", address.host),
                (None, Some(port)) => port.to_string(),
                (None, None) => {
                    unreachable!("`{}` was checked when the file was read", self.source)
                }
            },
        }
    }

    fn filtered(&self, value: String) -> String {
        self.filters.iter().fold(value, |value, filter| match filter {
            Filter::Base64 => STANDARD.encode(value),
            Filter::Json => serde_json::Value::String(value).to_string(),
            Filter::Number => key_number(&value).to_string(),
            Filter::Unknown(_) => value,
        })
    }
}

/// A number for a key, which fits an `int32`. The workloads' keys have their own, as `k7` and `append-k8` do. The few
/// others get a hash (FNV-1a) above those.
fn key_number(key: &str) -> u64 {
    const OWN_END: u64 = 1_000_000_000;
    let digits = key.rsplit('-').next().and_then(|it| it.strip_prefix('k'));
    digits.and_then(|it| it.parse().ok()).filter(|it| *it < OWN_END).unwrap_or_else(|| {
        let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        OWN_END + key.bytes().fold(0xcbf2_9ce4_8422_2325, mix) % OWN_END
    })
}

impl Escape {
    fn apply(self, value: String) -> String {
        match self {
            Escape::Plain => value,
            Escape::Pattern => regex::escape(&value),
            Escape::Pointer => value.replace('~', "~0").replace('/', "~1"),
            Escape::Url => {
                let mut text = String::with_capacity(value.len());
                for byte in value.bytes() {
                    if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                        text.push(char::from(byte));
                    } else {
                        write!(text, "%{byte:02X}").expect("writing to a string");
                    }
                }
                text
            }
        }
    }
}

/// A hint with the closest valid placeholder and a list of all of them.
fn suggestion(given: &str, names: &[String]) -> String {
    let list: Vec<String> = names.iter().map(|name| format!("{{{name}}}")).collect();
    match nearest(given, names.iter().map(String::as_str)) {
        Some(name) => format!("did you mean `{{{name}}}`? Available here: {}", list.join(" ")),
        None if list.is_empty() => "no placeholders are available here".into(),
        None => format!("available here: {}", list.join(" ")),
    }
}

/// The most similar name, if it is close enough to be a likely typo.
pub(crate) fn nearest<'a>(given: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let near = names.map(|name| (strsim::jaro_winkler(given, name), name));
    let best = near.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 > 0.8).then_some(best.1)
}

#[cfg(test)]
mod tests;
