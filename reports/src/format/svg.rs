//! A minimal SVG writer that escapes text and rounds coordinates.

use std::fmt::Write as _;

use crate::format::html::{Html, escape};

#[derive(Debug, Default)]
pub(crate) struct Svg {
    body: String,
}

impl Svg {
    pub(crate) fn rect(&mut self, class: &str, x: f64, y: f64, width: f64, height: f64) {
        let width = width.max(0.0);
        let _ = write!(
            self.body,
            r#"<rect class="{class}" x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}"/>"#
        );
    }

    pub(crate) fn line(&mut self, class: &str, from: (f64, f64), to: (f64, f64)) {
        let ((x1, y1), (x2, y2)) = (from, to);
        let _ = write!(
            self.body,
            r#"<line class="{class}" x1="{x1:.1}" y1="{y1:.1}" x2="{x2:.1}" y2="{y2:.1}"/>"#
        );
    }

    pub(crate) fn path(&mut self, class: &str, data: &str) {
        let _ = write!(self.body, r#"<path class="{class}" d="{data}"/>"#);
    }

    /// A line through the points. A `None` leaves a gap.
    pub(crate) fn curve(
        &mut self,
        class: &str,
        points: impl IntoIterator<Item = Option<(f64, f64)>>,
    ) {
        let (mut data, mut step) = (String::new(), 'M');
        for point in points {
            if let Some((x, y)) = point {
                let _ = write!(data, "{step}{x:.1} {y:.1}");
            }
            step = if point.is_some() { 'L' } else { 'M' };
        }
        self.path(class, &data);
    }

    pub(crate) fn append(&mut self, other: Svg) {
        self.body.push_str(&other.body);
    }

    /// Draws text. `anchor` is the part of the text placed at the point: `start`, `middle` or
    /// `end`.
    pub(crate) fn text(&mut self, class: &str, x: f64, y: f64, anchor: &str, text: &str) {
        let text = escape(text);
        let _ = write!(
            self.body,
            r#"<text class="{class}" x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#
        );
    }

    /// A group with a title for tooltips and screen readers.
    pub(crate) fn group(
        &mut self,
        class: &str,
        title: &str,
        focusable: bool,
        draw: impl FnOnce(&mut Svg),
    ) {
        let focus = if focusable { r#" tabindex="0" role="img""# } else { "" };
        let _ = write!(self.body, r#"<g class="{class}"{focus}><title>{}</title>"#, escape(title));
        draw(self);
        self.body.push_str("</g>");
    }

    pub(crate) fn finish(self, id: &str, size: (f64, f64), title: &str, description: &str) -> Html {
        // Elements inside role `img` cannot take the focus, but those inside a `group` can.
        let role = if self.body.contains(" tabindex=") { "group" } else { "img" };
        Html::drawn(format!(
            r#"<svg id="{id}" class="drawing" viewBox="0 0 {:.0} {:.0}" role="{role}" aria-labelledby="{id}-t {id}-d"><title id="{id}-t">{}</title><desc id="{id}-d">{}</desc>{}</svg>"#,
            size.0,
            size.1,
            escape(title),
            escape(description),
            self.body,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_text_stays_text() {
        assert_eq!(
            escape("</svg><script>'\"&\u{1}"),
            "&lt;/svg&gt;&lt;script&gt;&#39;&quot;&amp;\u{fffd}"
        );
    }
}
