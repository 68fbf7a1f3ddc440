//! The symbols and CSS classes of verdicts, checks and faults. The colours are defined in
//! `templates/colours.css`.

use whitewater_checker::Verdict;
use whitewater_checker::recording::fault::Scope;
use whitewater_history::analysis::CheckState;

/// The colour class and symbol for a fault scope. A new fault family needs no change here.
pub fn fault_look(scope: Scope) -> (&'static str, &'static str) {
    match scope {
        Scope::ProcessDown => ("kill", "✝"),
        Scope::ProcessPaused => ("pause", "‖"),
        Scope::LinksCut => ("partition", "⊘"),
        Scope::LinksDegraded => ("network", "≈"),
        Scope::Leadership | Scope::Members => ("cluster", "•"),
        Scope::Disk => ("disk", "•"),
        Scope::Clock => ("clock", "•"),
        Scope::Other => ("other", "•"),
    }
}

/// The appearance of a verdict in all outputs. Verdicts must be distinguishable without colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerdictStyle {
    pub(crate) word: &'static str,
    pub(crate) sign: &'static str,
    /// The CSS class for filled elements such as badges, cards and cells.
    pub(crate) class: &'static str,
    /// The CSS class for text.
    pub(crate) tone: &'static str,
}

pub(crate) const fn verdict_style(verdict: Verdict) -> VerdictStyle {
    let (word, sign, class, tone) = match verdict {
        Verdict::Pass => ("PASS", "✓", "pass", "good"),
        Verdict::Violation => ("VIOLATION", "✕", "violation", "bad"),
        Verdict::Undecided => ("UNDECIDED", "?", "undecided", "warn"),
        Verdict::Error => ("ERROR", "!", "error", "error"),
    };
    VerdictStyle { word, sign, class, tone }
}

/// The appearance of a check. One that was not exercised has its own symbol.
pub(crate) fn state_style(state: CheckState) -> VerdictStyle {
    match state {
        CheckState::NotExercised => {
            VerdictStyle { word: state.word(), sign: "–", class: "idle", tone: "idle" }
        }
        checked => verdict_style(checked.verdict()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn luminance(hex: &str) -> f64 {
        let channel = |from: usize| {
            let value = f64::from(u8::from_str_radix(&hex[from..from + 2], 16).unwrap()) / 255.0;
            if value <= 0.040_45 { value / 12.92 } else { ((value + 0.055) / 1.055).powf(2.4) }
        };
        0.2126 * channel(1) + 0.7152 * channel(3) + 0.0722 * channel(5)
    }

    fn contrast(one: &str, other: &str) -> f64 {
        let (one, other) = (luminance(one), luminance(other));
        (one.max(other) + 0.05) / (one.min(other) + 0.05)
    }

    /// The light and dark values of a named colour.
    fn find(name: &str) -> (&'static str, &'static str) {
        let colours = include_str!("../../templates/colours.css");
        let (_, pair) = colours.split_once(&format!("--{name}:light-dark(")).unwrap();
        pair.split_once(')').unwrap().0.split_once(',').unwrap()
    }

    fn check(front: &str, back: &str, least: f64) {
        let (front_pair, back_pair) = (find(front), find(back));
        for (theme, one, other) in
            [("light", front_pair.0, back_pair.0), ("dark", front_pair.1, back_pair.1)]
        {
            let ratio = contrast(one, other);
            assert!(ratio >= least, "{theme}: {front} on {back} is {ratio:.2}:1, wanted {least}:1");
        }
    }

    #[test]
    fn the_contrast_formula_is_the_standard_one() {
        assert!((contrast("#000000", "#ffffff") - 21.0).abs() < 1e-9);
        assert!((contrast("#777777", "#ffffff") - 4.478).abs() < 1e-3);
    }

    #[test]
    fn text_is_readable_in_both_themes() {
        for back in ["bg", "card", "soft", "code"] {
            check("ink", back, 4.5);
            check("muted", back, 4.5);
            check("link", back, 4.5);
        }
        for word in ["bad", "warn", "good", "error"] {
            check(word, "card", 4.5);
            check("card", word, 4.5);
            check(word, &format!("{word}-soft"), 4.5);
            check("ink", &format!("{word}-soft"), 4.5);
        }
        check("leader-text", "leader", 4.5);
    }

    #[test]
    fn marks_stand_out_in_both_themes() {
        let roles = ["leader", "follower", "candidate", "paused", "down"];
        let outcomes = ["ok", "fail", "info", "violation"];
        for mark in roles.iter().chain(&outcomes) {
            check(mark, "card", 3.0);
        }
        for scope in Scope::ALL {
            check(&format!("f-{}", fault_look(scope).0), "card", 3.0);
        }
    }
}
