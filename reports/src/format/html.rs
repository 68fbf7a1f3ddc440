//! A small HTML builder. It escapes all text, because names, values and log lines come from the
//! system under test.

use whitewater_checker::store::run_folder::INDEX;

/// Markup that is safe to insert into a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Html(String);

/// Escapes text for an element or a quoted attribute. Characters that XML forbids become U+FFFD.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            c if c.is_control() && c != '\n' && c != '\t' => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}

impl From<&str> for Html {
    fn from(text: &str) -> Html {
        Html(escape(text))
    }
}

impl From<String> for Html {
    fn from(text: String) -> Html {
        Html(escape(&text))
    }
}

impl From<&String> for Html {
    fn from(text: &String) -> Html {
        Html(escape(text))
    }
}

impl<T: Into<Html>> From<Option<T>> for Html {
    fn from(part: Option<T>) -> Html {
        part.map(T::into).unwrap_or_default()
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(parts: I) -> Html {
        Html(parts.into_iter().map(|part| part.0).collect())
    }
}

impl<const N: usize> From<[Html; N]> for Html {
    fn from(parts: [Html; N]) -> Html {
        parts.into_iter().collect()
    }
}

impl Html {
    /// Wraps markup that this crate generated, without escaping it.
    pub(crate) fn drawn(markup: String) -> Html {
        Html(markup)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an attribute to the first element, unless the value is empty.
    pub(crate) fn with(mut self, name: &str, value: &str) -> Html {
        if let Some(end) = self.0.find('>').filter(|_| !value.is_empty()) {
            self.0.insert_str(end, &format!(" {name}=\"{}\"", escape(value)));
        }
        self
    }

    #[cfg(test)]
    pub(crate) fn into_string(self) -> String {
        self.0
    }
}

pub(crate) fn text(text: impl AsRef<str>) -> Html {
    Html(escape(text.as_ref()))
}

/// Builds an element from a CSS-like selector with its name, id and classes: `ul#files.wide.muted`.
pub(crate) fn tag(selector: &str, inside: impl Into<Html>) -> Html {
    let (head, classes) = selector.split_once('.').unwrap_or((selector, ""));
    let (name, id) = head.split_once('#').unwrap_or((head, ""));
    Html(format!("<{name}>{}</{name}>", inside.into().0))
        .with("id", id)
        .with("class", classes.replace('.', " ").trim())
}

/// Like [`tag`], with the content from an iterator.
pub(crate) fn each(selector: &str, parts: impl IntoIterator<Item = Html>) -> Html {
    tag(selector, parts.into_iter().collect::<Html>())
}

/// Like [`tag`], but empty if the content is empty.
pub(crate) fn some(selector: &str, inside: impl Into<Html>) -> Html {
    let inside = inside.into();
    if inside.is_empty() { inside } else { tag(selector, inside) }
}

/// A `code` element, or nothing if the text is empty.
pub(crate) fn code(text: &str) -> Html {
    some("code", text)
}

/// Text in which the parts between backticks become `code` elements.
pub(crate) fn prose(words: &str) -> Html {
    if words.matches('`').count() % 2 == 1 {
        return text(words);
    }
    words
        .split('`')
        .enumerate()
        .map(|(at, part)| if at % 2 == 0 { text(part) } else { code(part) })
        .collect()
}

/// A link, or only its content if the address is empty.
pub(crate) fn link(address: &str, inside: impl Into<Html>) -> Html {
    match address {
        "" => inside.into(),
        address => tag("a", inside).with("href", address),
    }
}

/// A command line with a copy button, or nothing if the line is empty.
pub(crate) fn command(line: &str) -> Html {
    let copy = tag("button.script", "copy").with("type", "button");
    if line.is_empty() { Html::default() } else { tag("div.command", [code(line), copy]) }
}

/// A heading, followed by a note in small print.
pub(crate) fn heading(title: &str, note: impl Into<Html>) -> Html {
    match some("small", note) {
        none if none.is_empty() => tag("h2", title),
        note => tag("h2", [text(title), text(" "), note]),
    }
}

/// A section that appears in the page's menu, or nothing if its content is empty.
pub(crate) fn section(id: &str, title: &str, note: impl Into<Html>, inside: Html) -> Html {
    match inside.is_empty() {
        true => inside,
        false => tag(&format!("section#{id}"), [heading(title, note), inside]),
    }
}

/// A definition list. Entries with an empty value are omitted.
pub(crate) fn facts(selector: &str, facts: impl IntoIterator<Item = (&'static str, Html)>) -> Html {
    let known = facts.into_iter().filter(|(_, value)| !value.is_empty());
    each(selector, known.map(|(name, value)| [tag("dt", name), tag("dd", value)].into()))
}

/// Column headers from a `|`-separated list. A leading `>` marks a numeric column.
pub(crate) fn heads(heads: &str) -> Html {
    let head = |head: &str| match head.strip_prefix('>') {
        Some(head) => tag("th.num", head).with("scope", "col"),
        None => tag("th", head).with("scope", "col"),
    };
    heads.split('|').map(head).collect()
}

/// A table with the given [`heads`], or nothing if there are no rows.
pub(crate) fn table(selector: &str, names: &str, rows: impl IntoIterator<Item = Html>) -> Html {
    let rows = some("tbody", rows.into_iter().collect::<Html>());
    match rows.is_empty() {
        true => rows,
        false => tag(selector, [tag("thead", tr(heads(names))), rows]),
    }
}

pub(crate) fn tr(cells: impl Into<Html>) -> Html {
    tag("tr", cells)
}

pub(crate) fn td(inside: impl Into<Html>) -> Html {
    tag("td", inside)
}

pub(crate) fn num(inside: impl Into<Html>) -> Html {
    tag("td.num", inside)
}

/// The verdict card at the top of a page: a badge with a note, a headline and details.
pub(crate) fn verdict(
    class: &str,
    (badge, note): (&str, &str),
    headline: &str,
    more: impl Into<Html>,
    aside: Html,
) -> Html {
    let tagline = [tag("span.badge", badge), text(" "), tag("span.muted", note)];
    let body = tag("div", [tag("p.tag", tagline), tag("h1", headline), more.into()]);
    let single = if aside.is_empty() { ".single" } else { "" };
    tag(&format!("div#verdict.verdict{single}.{class}"), [body, aside]).with("tabindex", "-1")
}

#[derive(Default)]
pub(crate) struct Page<'a> {
    pub(crate) title: String,
    /// The breadcrumb in the page header.
    pub(crate) breadcrumb: Html,
    /// Additional CSS for this page.
    pub(crate) style: &'a str,
    pub(crate) main: Html,
    /// Trusted markup, which is not escaped.
    pub(crate) footer: &'a str,
    /// Content-Security-Policy directives that allow network requests. Empty to allow none.
    pub(crate) connect_policy: &'a str,
    /// Additional JavaScript for this page.
    pub(crate) script: String,
}

impl Page<'_> {
    pub(crate) fn render(self) -> String {
        // Recorded text is escaped, so it cannot be mistaken for a section.
        let sections = self.main.0.split("<section id=\"").skip(1);
        let ids = sections.filter_map(|section| Some(section.split_once('"')?.0));
        let menu: Html = ids.map(|id| link(&format!("#{id}"), id)).collect();
        let style = [
            include_str!("../../templates/colours.css"),
            include_str!("../../templates/style.css"),
            self.style,
            include_str!("../../templates/media.css"),
        ];
        format!(
            include_str!("../../templates/page.html"),
            title = escape(&self.title),
            connect_policy = self.connect_policy,
            style = style.concat(),
            breadcrumb = self.breadcrumb.0,
            menu = menu.0,
            main = self.main.0,
            footer = self.footer,
            script = [include_str!("../../templates/script/page.js"), &self.script].concat(),
        )
    }
}

/// The page for a run in progress, to be served next to `live.json`. It contains no run data. Its
/// script polls that file once a second.
pub fn live_page() -> String {
    let page = Page {
        title: "whitewater · the run in progress".to_owned(),
        breadcrumb: [link(INDEX, "all runs"), text(" · "), tag("code#run", "")].into(),
        style: include_str!("../../templates/live.css"),
        main: Html::drawn(include_str!("../../templates/live.html").to_owned()),
        footer: "This page polls only its own server, once a second. It shows the data recorded so \
             far; the verdict appears when the run ends.",
        connect_policy: "connect-src 'self'; ",
        script: include_str!("../../templates/script/live.js").to_owned(),
    };
    page.render()
}
