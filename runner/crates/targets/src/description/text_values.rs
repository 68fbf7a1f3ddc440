//! Decides which characters a target file can put in a value and read back.

use super::client::ClientSection;
use super::request::{Exchange, Extractor, RequestTemplate};
use crate::capabilities::TextValues;
use crate::template::Template;

impl ClientSection {
    pub(crate) fn text_values(&self) -> TextValues {
        let requests = match self {
            ClientSection::Requests(requests) => requests,
            ClientSection::Shim(..) => return TextValues::MayBeChanged,
            _ => return TextValues::Unchanged,
        };
        // A pattern may match only a part of the value.
        let has_pattern = |it: &Exchange| {
            ["value", "previous"]
                .iter()
                .any(|key| matches!(it.extractors.get(key), Some(Extractor::Pattern(_))))
        };
        let write = requests
            .get("write")
            .filter(|it| !it.before.iter().any(|it| it.exchange.uses("value")));
        let (templates, is_body) = match write.map(|it| &it.request) {
            _ if requests.values().any(has_pattern) => return TextValues::Alphanumeric,
            // A server need not decode its URLs.
            Some(RequestTemplate::Http { path, .. }) if path.uses("value") => {
                return TextValues::MayBeChanged;
            }
            Some(RequestTemplate::Http { body, .. }) => (Vec::from_iter(body), true),
            Some(RequestTemplate::RedisSeries(all)) => {
                (all.iter().flat_map(|it| &it.words).collect(), false)
            }
            Some(RequestTemplate::Redis(command)) => (command.words.iter().collect(), false),
            #[cfg(feature = "grpc")]
            Some(RequestTemplate::Grpc(_, call)) => (call.body.get_ref().templates(), false),
            // A command may hand the value to a shell.
            _ => return TextValues::Alphanumeric,
        };
        let own = templates.into_iter().filter(|it| it.uses("value"));
        own.map(|it| carried(it, is_body)).min().unwrap_or_default()
    }
}

fn carried(template: &Template, is_body: bool) -> TextValues {
    let source = template.source();
    let is_json = is_body && source.starts_with(['{', '[']);
    match source.matches("{value}").count() {
        _ if source == "{value}" => TextValues::Unchanged,
        // A filter escapes it.
        0 if is_json => TextValues::Unchanged,
        count if is_json && source.matches("\"{value}\"").count() == count => {
            TextValues::WithoutQuotes
        }
        // It is part of a form, a statement or a command line, whose meaning a separator would change.
        _ => TextValues::Alphanumeric,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_only_the_characters_that_its_place_allows() {
        let http = |write: &str| {
            format!("http = {{ read.get = '/{{key}}', write = {{ put = '/{{key}}{write}' }} }}")
        };
        let other = |kind: &str, read: &str| {
            format!(
                "{kind} = {{ read = {{ run = 'x {{key}}'{read} }}, write = 'x {{key}} {{value}}' }}"
            )
        };
        for (client, expected) in [
            (http("', body = '{value}"), TextValues::Unchanged),
            (http("', body = '[{value|json}]"), TextValues::Unchanged),
            (http("', body = '[\"{value}\"]"), TextValues::WithoutQuotes),
            (http("', body = '[\"SET k {value}\"]"), TextValues::Alphanumeric),
            (http("', body = 'v={value}"), TextValues::Alphanumeric),
            (http("/{value}"), TextValues::MayBeChanged),
            (other("resp", ""), TextValues::Unchanged),
            (other("resp", ", value = '(\\w+)'"), TextValues::Alphanumeric),
            (other("command", ""), TextValues::Alphanumeric),
        ] {
            let text = format!("ports = ['a']\ncommand = 'x'\nclient.{client}");
            let file = crate::description::read("x.toml", &text, &|_| None).unwrap();
            assert_eq!(file.client.unwrap().text_values(), expected, "{client}");
        }
    }
}
