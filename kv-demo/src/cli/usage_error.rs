//! Keeps values and secrets out of the errors of the command line, which end up in the logs of CI and of service managers.
//!
//! Clap quotes whatever it cannot parse. In `kv put tls "$(cat key.pem)"`, for example, the private key begins with dashes,
//! so clap takes it for an unknown flag. Mistyped flags and commands stay visible, and so do invalid settings apart from
//! their credentials, because the user must be able to find the mistake.

use std::ffi::OsString;

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use kv_common::escape::hide_passwords;
use kv_terminal::terminal::escape;

/// The text that stands for a hidden one.
pub(super) const HIDDEN: &str = "…";
/// Maximum length in bytes of a word that is shown as a mistyped flag or command. Generated secrets are longer.
const NAME_LEN_MAX: usize = 28;

/// A change that is applied to each argument and variable before parsing.
pub(super) type Rewrite<'a> = &'a dyn Fn(OsString) -> OsString;

/// Returns the error without secrets and control characters. `reparse` parses the command line again, and returns its error.
pub(super) fn redact(
    mut error: Error,
    arguments: &[OsString],
    reparse: impl FnOnce(Rewrite<'_>) -> Option<Error>,
) -> Error {
    let quoted = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) if !text.is_empty() => Some(text.clone()),
        _ => None,
    };
    if let Some(word) = quoted(ContextKind::InvalidSubcommand) {
        if error.kind() != ErrorKind::MissingSubcommand && !is_name(&word) {
            hide_argument(&mut error, ContextKind::InvalidSubcommand, &word, arguments);
        }
    } else if let Some(value) = quoted(ContextKind::InvalidValue) {
        if is_about_switch(&error) {
            error.insert(ContextKind::InvalidValue, ContextValue::String(HIDDEN.to_owned()));
            return error;
        }
        // The parser's own message may quote the value too, so only a second parse can change every copy. Other arguments
        // stay as they are: a list of seeds whose line ends were escaped would cause an error of its own.
        let rewrite = |text: OsString| match text.to_string_lossy() {
            lossy if lossy.contains(&value) => hide_credentials(&lossy).into(),
            _ => text.clone(),
        };
        error.insert(ContextKind::InvalidValue, ContextValue::String(hide_credentials(&value)));
        let flag = error.get(ContextKind::InvalidArg).cloned();
        let is_same_flag = |other: &Error| other.get(ContextKind::InvalidArg) == flag.as_ref();
        return reparse(&rewrite).filter(is_same_flag).unwrap_or(error);
    } else if let Some(word) = quoted(ContextKind::InvalidArg)
        && error.kind() == ErrorKind::UnknownArgument
        && !is_flag(&word)
    {
        hide_argument(&mut error, ContextKind::InvalidArg, &word, arguments);
    }
    error
}

/// Returns whether the error is about a value for a flag that is only on or off, as in `--require-token=TOKEN`.
fn is_about_switch(error: &Error) -> bool {
    let choices = error.get(ContextKind::ValidValue);
    error.kind() == ErrorKind::TooManyValues
        || matches!(choices, Some(ContextValue::Strings(choices)) if *choices == ["on", "off"])
}

fn is_name(word: &str) -> bool {
    word.len() <= NAME_LEN_MAX
        && word.starts_with(|letter: char| letter.is_ascii_lowercase())
        && word.bytes().all(|byte| byte.is_ascii_lowercase() || b"-_".contains(&byte))
}

fn is_flag(word: &str) -> bool {
    let is_short = matches!(word.as_bytes(), [b'-', letter] if letter.is_ascii_alphabetic());
    is_short || word.strip_prefix("--").is_some_and(is_name)
}

/// Replaces a quoted argument by its position, and replaces clap's tips, which repeat the argument.
fn hide_argument(error: &mut Error, kind: ContextKind, word: &str, arguments: &[OsString]) {
    let positions: Vec<_> = (1..arguments.len()).filter(|&at| arguments[at] == word).collect();
    let name = match positions[..] {
        [position] => format!("argument {position}"),
        _ => "the argument".to_owned(),
    };
    let mut tips = vec![format!("{name} is not shown, because it may be a secret").into()];
    if word.starts_with('-') && error.get(ContextKind::Suggested).is_some() {
        tips.push("to pass a value that begins with a dash, write '--' before it".into());
    }
    error.insert(kind, ContextValue::String(HIDDEN.to_owned()));
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}

/// Escapes an invalid setting, and hides what may be secret in it: a PEM block, a password before `@`, and a URL's query.
fn hide_credentials(text: &str) -> String {
    if let Some((start, _)) = text.split_once("-----BEGIN") {
        return format!("{}{HIDDEN}", hide_credentials(start));
    }
    let mut text = escape(text).to_string();
    if text.contains("://") {
        text = hide_passwords(&text);
    } else if let Some((credentials, host)) = text.rsplit_once('@')
        && let Some((user, _password)) = credentials.split_once(':')
    {
        text = format!("{user}:{HIDDEN}@{host}");
    }
    match text.split_once('?') {
        Some((start, query)) if query.contains('=') => format!("{start}?{HIDDEN}"),
        _ => text,
    }
}
