//! `kv-demo top`: live view of a node or a cell on a terminal.

use std::error::Error;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use clap::Args;
use kv_admin::client::NodeClient;
use kv_admin::top;
use kv_status::port_diagnosis;
use kv_terminal::program::rename;
use kv_terminal::table;
use kv_terminal::terminal::{escape, escape_json};

use super::cell::client;
use super::client::is_json;
use super::node_addr::{NodeAddrArgs, choose_member};
use crate::cell::operate::{self, Format};
use crate::screen::Screen;

/// Interval between updates.
const EVERY: Duration = Duration::from_secs(1);
/// Timeout for an answer. Also the longest delay of the program's end.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    node: NodeAddrArgs,
}

impl TopArgs {
    pub(crate) fn run(&self) -> Result<(), Box<dyn Error>> {
        let addr = choose_member(self.node.addrs());
        if port_diagnosis::is_cell(&addr) {
            // Any other output would damage the screen.
            let client = client(core::slice::from_ref(&addr)).on_silence(|_| {});
            if is_json() {
                return Ok(operate::write_status(&client, Format::Json, &mut io::stdout().lock())?);
            }
            let look = || {
                // The client itself would retry for long before reporting that no server answers.
                if !port_diagnosis::is_cell(&addr) {
                    return Err(format!("no server of the cell answers at {addr}").into());
                }
                let mut text = Vec::new();
                operate::write_status(&client, Format::Text, &mut text)?;
                Ok(String::from_utf8_lossy(&text).into_owned())
            };
            return follow(look, |text: &String, _, _| text.clone());
        }
        let client = NodeClient::with_timeout(addr, TIMEOUT);
        if is_json() {
            return Ok(writeln!(io::stdout(), "{}", escape_json(&client.status_json()?))?);
        }
        follow(|| Ok(client.status()?), top::render)
    }
}

/// Prints a view of the state that `look` returns, and on a terminal updates it periodically.
fn follow<V>(
    look: impl Fn() -> Result<V, Box<dyn Error>>,
    picture: impl Fn(&V, usize, Option<usize>) -> String,
) -> Result<(), Box<dyn Error>> {
    let picture = |view: &V, width, height| rename(&picture(view, width, height)).into_owned();
    // The first query precedes the alternate screen, so that an error stays visible.
    let mut view = look()?;
    if !io::stdout().is_terminal() {
        let text = picture(&view, table::width(), None);
        return Ok(io::stdout().lock().write_all(text.as_bytes())?);
    }
    let mut screen = Screen::open()?;
    let mut silence = String::new();
    loop {
        let (width, height) = Screen::size();
        let height = height.saturating_sub(silence.lines().count());
        screen.draw(&format!("{silence}{}", picture(&view, width, Some(height))))?;
        if screen.wait(EVERY)? {
            return Ok(());
        }
        silence = match look() {
            Ok(seen) => {
                view = seen;
                String::new()
            }
            // The server may come back.
            Err(error) => {
                format!("{}\nShowing the last known state.\n", escape(&error.to_string()))
            }
        };
    }
}
